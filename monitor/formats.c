/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What each kind of target receives.  Names and messages are users' text, so no format may interpret them. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "monitor/notify.h"

#define BODY_LINE_BYTES 57u /* 76 characters of Base64 */
#define WORD_BYTES 39u
#define TIME_TEXT 64

static const char *heading_of(const json_t *notice)
{
	return js_is(notice, "event", "raised") ? js_string(notice, "severity") : js_string(notice, "event");
}

/* The message of a report begins with its outcome. */
static char *title_of(const json_t *notice, const char *suffix, char title[PATH_MAX])
{
	const char *outcome = js_is(notice, "event", "report") ? js_string(notice, "message") : "";

	path_format(title, "[Lunette %s] %s: %s: %s%s%.*s%s", js_string(notice, "sender"), heading_of(notice),
		    js_string(notice, "type"), js_string(notice, "subject"), *outcome ? ": " : "",
		    (int)strcspn(outcome, ":"), outcome, suffix);
	for (char *p = title; *p; p++)
		if ((unsigned char)*p < ' ')
			*p = ' ';
	return title;
}

static void print_details(FILE *out, const json_t *notice, const char *newline)
{
	const time_t time = (time_t)js_number(notice, "time");
	char when[TIME_TEXT];
	struct tm tm;
	json_t *host;
	size_t i;

	strftime(when, sizeof(when), "%F %T %Z", localtime_r(&time, &tm));
	fprintf(out, "%s%s", js_string(notice, "message"), newline);
	if (js_number(notice, "id"))
		fprintf(out, "Alarm %" PRIu64 ", raised ", js_number(notice, "id"));
	fputs(when, out);
	json_array_foreach(json_object_get(notice, "hosts"), i, host)
		fprintf(out, "%s%s", i ? ", " : " on ", json_string_value(host));
}

/* ---- webhooks ---- */

static char *append_for_slack(char *out, const char *text)
{
	for (; *text; text++) {
		if (*text == '&')
			out = stpcpy(out, "&amp;");
		else if (*text == '<')
			out = stpcpy(out, "&lt;");
		else if (*text == '>')
			out = stpcpy(out, "&gt;");
		else
			*out++ = *text;
	}
	return out;
}

/* Slack takes <...> for a mention or a link. */
static json_t *slack_message(const char *title, const char *details)
{
	MEM_AUTO char *text = mem_calloc(strlen(title) + strlen(details) + 1, strlen("&amp;"));
	char *end;

	if (!text)
		return NULL;
	end = append_for_slack(text, title);
	*end++ = '\n';
	append_for_slack(end, details);
	return json_pack("{s:s, s:b, s:b}", "text", text, "mrkdwn", false, "unfurl_links", false);
}

/* Unlike a TextBlock, a TextRun is not Markdown. */
static json_t *teams_paragraph(const char *text, const char *weight)
{
	return json_pack("{s:s, s:[{s:s, s:s, s:s}]}", "type", "RichTextBlock", "inlines", "type", "TextRun", "text",
			 text, "weight", weight);
}

static json_t *teams_message(const char *title, const char *details)
{
	json_t *card =
		json_pack("{s:s, s:s, s:s, s:[o, o]}", "$schema", "http://adaptivecards.io/schemas/adaptive-card.json",
			  "type", "AdaptiveCard", "version", "1.2", "body", teams_paragraph(title, "bolder"),
			  teams_paragraph(details, "default"));

	return json_pack("{s:s, s:[{s:s, s:n, s:o}]}", "type", "message", "attachments", "contentType",
			 "application/vnd.microsoft.card.adaptive", "contentUrl", "content", card);
}

static json_t *chat_message(const json_t *notice, json_t *(*compose)(const char *title, const char *details))
{
	char title[PATH_MAX], *details = NULL;
	size_t size;
	FILE *out = open_memstream(&details, &size);
	json_t *message;

	if (!out)
		return NULL;
	print_details(out, notice, "\n");
	fclose(out);
	message = compose(title_of(notice, "", title), details);
	free(details);
	return message;
}

/* Many chat services accept any object that has a "text". */
static json_t *with_text(json_t *notice)
{
	json_auto_t *message = chat_message(notice, slack_message);
	json_t *request = json_copy(notice);

	json_object_set(request, "text", json_object_get(message, "text"));
	return request;
}

/* The labels identify an alert, so they have nothing that changes when another host takes over. */
static json_t *alert_of(const struct monitor_target *target, const json_t *notice)
{
	const time_t ended = (time_t)js_number(notice, "ended");
	json_t *alert = json_object();
	json_t *labels = js_obj(alert, "labels");
	json_t *annotations = js_obj(alert, "annotations");
	char text[PATH_MAX];
	struct tm tm;

	js_str(labels, "alertname", js_string(notice, "type"));
	js_str(labels, "subject", js_string(notice, "subject"));
	js_str(labels, "severity", js_string(notice, "severity"));
	js_str(labels, "service", "lunette");
	js_str(labels, "target", target->name);
	js_str(annotations, "summary", title_of(notice, "", text));
	js_str(annotations, "description", js_string(notice, "message"));
	if (js_is(notice, "event", "resolved") && strftime(text, sizeof(text), "%FT%TZ", gmtime_r(&ended, &tm)))
		js_str(alert, "endsAt", text);
	return alert;
}

json_t *monitor_format_request(const struct monitor_target *target, const json_t *notices, size_t *n)
{
	json_t *first = json_array_get(notices, 0), *alerts;

	*n = 1;
	switch (monitor_format_of(target)) {
	case MONITOR_SLACK:
		return chat_message(first, slack_message);
	case MONITOR_TEAMS:
		return chat_message(first, teams_message);
	case MONITOR_ALERTMANAGER:
		alerts = json_array();
		*n = json_array_size(notices);
		for (size_t i = 0; i < *n; i++)
			json_array_append_new(alerts, alert_of(target, json_array_get(notices, i)));
		return alerts;
	default:
		return with_text(first);
	}
}

/* ---- mail ---- */

/* Prints @text as lines of Base64.  Those of a header are encoded words, which must not end inside a character. */
static void print_encoded(FILE *out, const char *text, bool header, const char *newline)
{
	for (size_t n; *text; text += n) {
		json_auto_t *encoded = NULL;

		n = strnlen(text, header ? WORD_BYTES : BODY_LINE_BYTES);
		while (header && (text[n] & 0xc0) == 0x80)
			n--;
		encoded = base64_encode(text, n);
		fprintf(out, header ? " =?UTF-8?B?%s?=%s" : "%s%s", json_string_value(encoded), newline);
	}
}

static char *body_of(const json_t *notices)
{
	char *body = NULL;
	json_t *notice;
	size_t i, size;
	FILE *out = open_memstream(&body, &size);

	if (!out)
		return NULL;
	json_array_foreach(notices, i, notice) {
		fprintf(out, "%s: %s: %s\r\n", heading_of(notice), js_string(notice, "type"),
			js_string(notice, "subject"));
		print_details(out, notice, "\r\n");
		fputs("\r\n\r\n", out);
	}
	fclose(out);
	return body;
}

/* sendmail adds these itself. */
static void print_origin(FILE *out, const char *from)
{
	const time_t now = clock_wall_s();
	char date[TIME_TEXT];
	struct tm tm;

	strftime(date, sizeof(date), "%a, %d %b %Y %T +0000", gmtime_r(&now, &tm));
	fprintf(out, "From: Lunette <%s>\r\nDate: %s\r\n", from, date);
	fprintf(out, "Message-ID: <%" PRIx64 ".%" PRIx64 ".%s>\r\n", clock_wall_us(), clock_boot_ns(), from);
}

char *monitor_format_mail(const struct monitor_target *target, const json_t *notices)
{
	static const char *const headers[] = { "Auto-Submitted: auto-generated", "MIME-Version: 1.0",
					       "Content-Type: text/plain; charset=UTF-8",
					       "Content-Transfer-Encoding: base64" };
	const char *newline = target->smtp ? "\r\n" : "\n";
	char *body = body_of(notices), *mail = NULL, subject[PATH_MAX];
	size_t size;
	FILE *out = body ? open_memstream(&mail, &size) : NULL;

	if (out) {
		if (target->smtp)
			print_origin(out, target->from);
		fprintf(out, "To: %s%s", target->address, newline);
		for (size_t i = 0; i < ARRAY_LEN(headers); i++)
			fprintf(out, "%s%s", headers[i], newline);
		fputs("Subject:", out);
		title_of(json_array_get(notices, 0), json_array_size(notices) > 1 ? ", and more" : "", subject);
		print_encoded(out, subject, true, newline);
		fputs(newline, out);
		print_encoded(out, body, false, newline);
		fclose(out);
	}
	free(body);
	return mail;
}
