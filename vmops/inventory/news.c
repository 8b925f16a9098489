/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What has changed since a reader last asked. */
#include "vmops/inventory/private.h"

void vm_news_add(struct vm_table *t, enum vm_topic topic)
{
	t->topic_news[topic] = ++t->news;
	pthread_cond_broadcast(&t->posted);
}

void vm_news_add_entry(struct vm_table *t, struct vm_entry *e)
{
	vm_news_add(t, VM_TOPIC_ANY_VM);
	e->news = t->news;
}

void vm_news_post(struct vm_table *t, enum vm_topic topic)
{
	pthread_mutex_lock(&t->mutex);
	vm_news_add(t, topic);
	pthread_mutex_unlock(&t->mutex);
}

uint64_t vm_news_latest(struct vm_table *t, enum vm_topic topic)
{
	uint64_t cursor;

	pthread_mutex_lock(&t->mutex);
	cursor = t->topic_news[topic];
	pthread_mutex_unlock(&t->mutex);
	return cursor;
}

struct vm_news vm_news_since(struct vm_table *t, uint64_t cursor)
{
	struct vm_news news = { .numbers = json_array() };

	pthread_mutex_lock(&t->mutex);
	news.cursor = t->news;
	for (unsigned topic = 0; topic < VM_TOPICS; topic++)
		if (t->topic_news[topic] > cursor)
			news.topics |= 1u << topic;
	for (size_t i = 0; i < t->n; i++) {
		const struct vm_record *vm = &t->entry[i]->vm;
		const uint64_t number = vm->number ?: js_number(vm->foreign, "id");

		if (number && t->entry[i]->news > cursor)
			json_array_append_new(news.numbers, json_integer((json_int_t)number));
	}
	pthread_mutex_unlock(&t->mutex);
	return news;
}

uint64_t vm_news_wait(struct vm_table *t, uint64_t cursor, uint64_t deadline_ns)
{
	pthread_mutex_lock(&t->mutex);
	while (t->news == cursor && clock_boot_ns() < deadline_ns)
		clock_cond_wait(&t->posted, &t->mutex, deadline_ns);
	cursor = t->news;
	pthread_mutex_unlock(&t->mutex);
	return cursor;
}
