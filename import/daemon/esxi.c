/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* An ESXi host as a source.  Its paths have the form "[DATASTORE] DIRECTORY/FILE". */
#include <ctype.h>
#include <libxml/parser.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/number.h"
#include "import/daemon/objects.h"

#define VOLUMES "/vmfs/volumes/"
#define LOGIN_TRIES 3u /* without progress */
#define LOCK_PAUSE_MS 2000u
#define LOCK_TRIES 15u /* ESXi keeps the locks of a VM for a moment after it has ended */

static struct esxi *esxi_of(struct import_source *s)
{
	return (struct esxi *)s;
}

static char *esxi_datastore(struct import_source *s, const char *path, char name[PATH_MAX])
{
	(void)s;
	return *path == '[' && strstr(path, "] ")
		       ? path_format(name, "%.*s", (int)(strstr(path, "] ") - path - 1), path + 1)
		       : NULL;
}

static char *esxi_resolve(struct import_source *s, const char *base, const char *name, char path[PATH_MAX])
{
	const char *below = strstr(base, "] ") + 2;
	char volume[PATH_MAX], rest[PATH_MAX], *state;
	size_t n, root;

	if (strncmp(name, VOLUMES, strlen(VOLUMES)) == 0) {
		name += strlen(VOLUMES);
		path_format(volume, "%.*s", (int)strcspn(name, "/"), name);
		path_format(rest, "%s", strchrnul(name, '/'));
		root = strlen(path_format(path, "[%s] ", js_string(esxi_of(s)->volumes, volume) ?: volume));
	} else {
		path_format(rest, "%.*s%s", (int)(path_basename(below) - below), below, name);
		root = *name == '/' ? 0 : strlen(path_format(path, "%.*s", (int)(below - base), base));
	}
	n = root;
	for (const char *part = strtok_r(rest, "/", &state); part && root; part = strtok_r(NULL, "/", &state)) {
		if (strcmp(part, "..") == 0 && n == root)
			return NULL;
		if (strcmp(part, "..") == 0)
			path[n = strrchr(path + root, '/') ? (size_t)(strrchr(path + root, '/') - path) : root] = '\0';
		else if (strcmp(part, ".") != 0 &&
			 (n += (size_t)snprintf(path + n, PATH_MAX - n, "%s%s", n > root ? "/" : "", part)) >= PATH_MAX)
			return NULL;
	}
	return n > root ? path : NULL;
}

static void append_encoded(char url[PATH_MAX], const char *text, size_t len, const char *kept)
{
	for (size_t n = strlen(url); len-- && n < PATH_MAX - 4; text++)
		n += (size_t)sprintf(url + n, isalnum((unsigned char)*text) || strchr(kept, *text) ? "%c" : "%%%02X",
				     (unsigned char)*text);
}

static int request_once(struct esxi *e, const char *datacenter, const char *path, bool twice, struct esxi_request *q)
{
	const char *below = strstr(path, "] ") + 2;
	char url[PATH_MAX] = "/folder/", name[PATH_MAX] = "";
	int r;

	append_encoded(name, path + 1, (size_t)(below - path) - 3, "-._");
	append_encoded(url, below, strlen(below), "/-._");
	append_encoded(url, "?dcPath=", 8, "?=");
	append_encoded(url, datacenter, strlen(datacenter), "-._");
	append_encoded(url, "&dsName=", 8, "&=");
	append_encoded(url, name, strlen(name), twice ? "-._" : "-._%");
	q->path = url;
	r = esxi_request(e, q);
	q->path = NULL;
	return r;
}

/* Some servers decode the name of the datastore twice. */
static int request_file(struct esxi *e, const char *path, struct esxi_request *q)
{
	char name[PATH_MAX] = "";
	const json_t *known = json_object_get(e->encodings, esxi_datastore(&e->source, path, name));
	const char *datacenter = e->datacenters ? js_string(e->datacenters, name) : "ha-datacenter";
	bool twice = json_is_true(known);
	int r;

	if (!datacenter)
		return err_set(e->source.c->err, ERR_INVALID,
			       "%s has several datastores called %s, or none; name the VM's host with esxi://HOST",
			       e->url, name);
	r = request_once(e, datacenter, path, twice, q);
	if (!r && q->status == 404 && !known && strpbrk(name, "+%&")) {
		twice = true;
		r = request_once(e, datacenter, path, twice, q);
	}
	if (!r && q->status / 100 == 2)
		js_bool(e->encodings, name, twice);
	return r;
}

/* ESXi answers with 500 for a file that a VM has locked. */
static int fetch(struct esxi *e, const char *path, struct esxi_request *q)
{
	struct err *err = e->source.c->err;
	unsigned logins = 0, locks = 0;
	uint64_t reached = q->offset;
	int r;

	while (!(r = request_file(e, path, q))) {
		const bool locked = q->status == 500 || q->status == 409 || q->status == 423;

		if (q->offset > reached)
			logins = locks = 0;
		reached = q->offset;
		if (q->status == 401 && logins++ < LOGIN_TRIES)
			r = esxi_log_in(e);
		else if (locked && e->source.waits_for_locks && ++locks < LOCK_TRIES)
			r = esxi_pause(e, LOCK_PAUSE_MS);
		else if (locked)
			r = err_set(err, ERR_BUSY,
				    "%s is locked or unreadable (HTTP status %ld); check that no VM uses it", path,
				    q->status);
		else if (q->status == 404)
			r = err_set(err, ERR_NOT_FOUND, "the source has no file %s", path);
		else if (q->status / 100 != 2 && q->status != 416)
			r = err_set(
				err, ERR_REFUSED,
				"the source refuses to send %s (HTTP status %ld); check the permissions of the account",
				path, q->status);
		else
			return q->len ? err_set(err, ERR_STALE,
						"%s has become shorter during the copy; keep the VM off", path)
				      : 0;
		if (r)
			break;
	}
	return r;
}

static int esxi_size(struct import_source *s, const char *path, uint64_t *bytes)
{
	struct esxi_request q = { 0 };
	const int r = fetch(esxi_of(s), path, &q);

	*bytes = q.size;
	return r || q.size <= INT64_MAX ? r
					: err_set(s->c->err, ERR_IO, "the source does not tell the size of %s", path);
}

static int esxi_read(struct import_source *s, const char *path, uint64_t offset, uint64_t len, import_sink *sink,
		     void *ctx)
{
	return fetch(esxi_of(s), path,
		     &(struct esxi_request){ .offset = offset, .len = len, .sink = sink, .ctx = ctx });
}

static const char *state_of(const char *power)
{
	return strcmp(power, "poweredOff") == 0 ? "off" : strcmp(power, "suspended") == 0 ? "suspended" : "on";
}

static int esxi_refresh(struct import_source *s, json_t *vm)
{
	xmlNode *power;
	const int r = esxi_property(esxi_of(s), "VirtualMachine", js_string(vm, "id"), "runtime.powerState", &power);

	js_str(vm, "state", state_of(esxi_text(power, "")));
	return r;
}

static int esxi_measure(struct import_source *s, const json_t *vm, json_t *files)
{
	json_auto_t *sizes = json_object();
	const char *target;
	xmlNode *reply;
	json_t *file;
	int r = esxi_call(esxi_of(s), &reply, "RefreshStorageInfo", "VirtualMachine", js_string(vm, "id"), "");

	if (!r || r == -EOPNOTSUPP)
		r = esxi_property(esxi_of(s), "VirtualMachine", js_string(vm, "id"), "layoutEx", &reply);
	if (r)
		return r == -EOPNOTSUPP ? 0 : r;
	for (xmlNode *listed = esxi_find(reply, "file"); listed; listed = esxi_next(listed))
		js_u64(sizes, esxi_text(listed, "name"), (uint64_t)number_or(esxi_text(listed, "size"), 0));
	json_object_foreach(files, target, file)
		json_object_set(file, "used_bytes", json_object_get(sizes, js_string(file, "source")));
	return 0;
}

static xmlNode *find_snapshot(xmlNode *tree, const char *name)
{
	xmlNode *found = NULL;

	for (; tree && !found; tree = esxi_next(tree))
		found = strcmp(esxi_text(tree, "name"), name) == 0
				? tree
				: find_snapshot(esxi_find(tree, "childSnapshotList"), name);
	return found;
}

int esxi_find_snapshot(struct esxi *e, const json_t *vm, char id[PATH_MAX])
{
	xmlNode *tree;
	const int r = esxi_property(e, "VirtualMachine", js_string(vm, "id"), "snapshot", &tree);

	path_format(id, "%s",
		    esxi_text(find_snapshot(esxi_find(tree, "rootSnapshotList"), e->source.snapshot_name), "snapshot"));
	return r;
}

static int esxi_snapshot(struct import_source *s, const json_t *vm, bool create)
{
	struct esxi *e = esxi_of(s);
	char id[PATH_MAX];
	xmlNode *reply;
	int r;

	if (create)
		r = esxi_call(e, &reply, "CreateSnapshot_Task", "VirtualMachine", js_string(vm, "id"),
			      "<name>%s</name><description>Temporary, taken by Lunette</description>"
			      "<memory>false</memory><quiesce>false</quiesce>",
			      s->snapshot_name);
	else if ((r = esxi_find_snapshot(e, vm, id)) || !*id)
		return r;
	else
		r = esxi_call(e, &reply, "RemoveSnapshot_Task", "VirtualMachineSnapshot", id,
			      "<removeChildren>false</removeChildren>");
	if (r)
		return r;
	return esxi_await_task(e, esxi_text(reply, "returnval"));
}

static int esxi_shut_down(struct import_source *s, const json_t *vm)
{
	xmlNode *reply;

	return esxi_call(esxi_of(s), &reply, "ShutdownGuest", "VirtualMachine", js_string(vm, "id"), "");
}

static int esxi_power_on(struct import_source *s, const json_t *vm)
{
	xmlNode *reply;
	const int r = esxi_call(esxi_of(s), &reply, "PowerOnVM_Task", "VirtualMachine", js_string(vm, "id"), "");

	return r ? r : esxi_await_task(esxi_of(s), esxi_text(reply, "returnval"));
}

static void esxi_close(struct import_source *s)
{
	const struct err kept = *s->c->err;
	struct esxi *e = esxi_of(s);
	xmlNode *reply;

	e->reached = false; /* one attempt */
	if (json_object_size(s->inventory) && kept.cause != ERR_PATH_LOST)
		(void)esxi_call(e, &reply, "Logout", "SessionManager", js_string(e->content, "sessionManager"), "");
	*s->c->err = kept;
	curl_easy_cleanup(e->curl);
	xmlFreeDoc(e->reply);
	json_decref(e->content);
	json_decref(e->volumes);
	json_decref(e->encodings);
	json_decref(e->datacenters);
	json_decref(s->networks);
	json_decref(s->inventory);
	mem_free(e);
}

/* ---- the inventory ---- */

static xmlNode *property(xmlNode *object, const char *name)
{
	xmlNode *p = esxi_find(object, "propSet");

	while (p && strcmp(esxi_text(p, "name"), name) != 0)
		p = esxi_next(p);
	return esxi_find(p, "val");
}

/* Names have % / \ escaped. */
static json_t *name_of(xmlNode *object)
{
	char *plain = curl_easy_unescape(NULL, esxi_text(property(object, "name"), ""), 0, NULL);
	json_t *name = js_utf8(plain ?: "");

	curl_free(plain);
	return name;
}

static json_t *names_of(xmlNode *references, const json_t *names)
{
	json_t *list = json_array();

	for (xmlNode *ref = xmlFirstElementChild(references); ref; ref = esxi_next(ref))
		json_array_append(list, json_object_get(names, esxi_text(ref, "")));
	return list;
}

static json_t *describe_vm(xmlNode *vm, const json_t *names)
{
	xmlNode *config = property(vm, "summary.config");
	const char *vmx = esxi_text(config, "vmPathName");

	return json_pack("{s:s, s:o, s:s*, s:s, s:s, s:I, s:I, s:I, s:o, s:o}", "id", esxi_text(vm, "obj"), "name",
			 name_of(vm), "vmx", *vmx == '[' && strstr(vmx, "] ") && vm_is_config(vmx) ? vmx : NULL,
			 "state", state_of(esxi_text(property(vm, "runtime.powerState"), "")), "guest",
			 esxi_text(config, "guestFullName"), "cpus",
			 (json_int_t)number_or(esxi_text(config, "numCpu"), 0), "memory_bytes",
			 (json_int_t)number_or(esxi_text(config, "memorySizeMB"), 0) * (json_int_t)MIB, "used_bytes",
			 (json_int_t)number_or(esxi_text(property(vm, "summary.storage"), "committed"), 0), "networks",
			 names_of(property(vm, "network"), names), "datastores",
			 names_of(property(vm, "datastore"), names));
}

/* A .vmx has only the IDs of these networks. */
static void note_network(json_t *networks, xmlNode *object)
{
	const char *id = strstr(esxi_text(object, "obj"), "dvportgroup-")
				 ?: esxi_text(property(object, "summary"), "opaqueNetworkId");

	if (*id)
		json_object_set_new(networks, id, name_of(object));
}

static int read_inventory(struct esxi *e)
{
	json_t *machines = js_arr(e->source.inventory, "machines");
	json_auto_t *names = json_object();
	xmlNode *reply;
	int r = esxi_call(e, &reply, "CreateContainerView", "ViewManager", js_string(e->content, "viewManager"),
			  "<container type=\"Folder\">%s</container><type>VirtualMachine</type>"
			  "<type>Datastore</type><type>Network</type><recursive>true</recursive>",
			  js_string(e->content, "rootFolder"));

	if (!r)
		r = esxi_call(e, &reply, "RetrieveProperties", "PropertyCollector",
			      js_string(e->content, "propertyCollector"),
			      "<specSet><propSet><type>VirtualMachine</type><pathSet>name</pathSet>"
			      "<pathSet>summary.config</pathSet><pathSet>summary.storage</pathSet>"
			      "<pathSet>runtime.powerState</pathSet><pathSet>network</pathSet>"
			      "<pathSet>datastore</pathSet></propSet>"
			      "<propSet><type>Datastore</type><pathSet>name</pathSet><pathSet>summary.url</pathSet>"
			      "</propSet><propSet><type>Network</type><pathSet>name</pathSet>"
			      "<pathSet>summary</pathSet></propSet>"
			      "<objectSet><obj type=\"ContainerView\">%s</obj><skip>true</skip><selectSet "
			      "xsi:type=\"TraversalSpec\"><type>ContainerView</type><path>view</path>"
			      "</selectSet></objectSet></specSet>",
			      esxi_text(reply, "returnval"));
	for (xmlNode *o = r ? NULL : esxi_find(reply, "returnval"); o; o = esxi_next(o)) {
		const char *url = strstr(esxi_text(property(o, "summary.url"), ""), VOLUMES);

		if (!property(o, "runtime.powerState"))
			json_object_set_new(names, esxi_text(o, "obj"), name_of(o));
		note_network(e->source.networks, o);
		if (url)
			json_object_setn_new(e->volumes, url + strlen(VOLUMES), strcspn(url + strlen(VOLUMES), "/"),
					     name_of(o));
	}
	for (xmlNode *o = r ? NULL : esxi_find(reply, "returnval"); o; o = esxi_next(o))
		if (property(o, "runtime.powerState"))
			json_array_append_new(machines, describe_vm(o, names));
	return r;
}

static int read_content(struct esxi *e)
{
	xmlNode *reply;
	const int r = esxi_call(e, &reply, "RetrieveServiceContent", "ServiceInstance", "ServiceInstance", "");

	if (r)
		return r;
	for (xmlNode *member = xmlFirstElementChild(esxi_find(reply, "returnval")); member;
	     member = xmlNextElementSibling(member))
		js_str(e->content, (const char *)member->name, esxi_text(member, ""));
	js_str(e->content, "product", esxi_text(reply, "returnval/about/fullName"));
	js_str(e->content, "apiType", esxi_text(reply, "returnval/about/apiType"));
	return 0;
}

static int log_in(struct vm_call *c, struct import_source **s)
{
	static const struct import_source_ops ops = { .size = esxi_size,
						      .read = esxi_read,
						      .resolve = esxi_resolve,
						      .datastore = esxi_datastore,
						      .refresh = esxi_refresh,
						      .measure = esxi_measure,
						      .snapshot = esxi_snapshot,
						      .shut_down = esxi_shut_down,
						      .power_on = esxi_power_on,
						      .export_disk = esxi_export,
						      .close = esxi_close };
	struct esxi *e = mem_zalloc(sizeof(*e));
	int r;

	if (!e)
		return err_set(c->err, ERR_NOMEM, "import");
	*(*s = &e->source) =
		(struct import_source){ &ops, c, e->url, json_object(), true, json_object(), IMPORT_SNAPSHOT };
	e->content = json_object();
	e->volumes = json_object();
	e->encodings = json_object();
	r = esxi_connect(e);
	if (!r)
		r = read_content(e);
	if (!r)
		r = esxi_log_in(e);
	if (!r)
		js_str(e->source.inventory, "product", js_string(e->content, "product"));
	if (!r && !js_is(e->content, "apiType", "HostAgent"))
		r = esxi_read_datacenters(e);
	return r;
}

static int open_esxi(struct vm_call *c, struct import_source **s)
{
	const int r = log_in(c, s);

	if (r)
		return r;
	return read_inventory(esxi_of(*s));
}

int esxi_open_for_files(struct vm_call *c, struct import_source **s)
{
	const int r = log_in(c, s);

	if (!r)
		esxi_of(*s)->needs_ranges = true;
	return r;
}

void import_start(void)
{
	xmlInitParser();
	import_open_remote = open_esxi;
	import_export_site = esxi_export_site;
}
