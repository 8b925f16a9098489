/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The SOAP endpoint: dispatch and faults. */
#include <libxml/parser.h>
#include <stdlib.h>

#include "api/vim/vim.h"

#define XML_TYPE "text/xml; charset=utf-8"

void vim_init(void)
{
	xmlInitParser();
}

int vim_fail(struct vim_call *v, json_t *fault, const char *fmt, ...)
{
	char message[ERR_MSG_MAX];
	va_list ap;

	va_start(ap, fmt);
	vsnprintf(message, sizeof(message), fmt, ap);
	va_end(ap);
	json_decref(v->fault);
	v->fault = fault;
	return err_set(&v->client->err, ERR_INVALID, "%s", message);
}

int vim_invalid(struct vim_call *v, const char *parameter)
{
	return vim_fail(v, DATA("InvalidArgument", STR("invalidProperty", parameter)),
			"the parameter %s is missing or not valid", parameter);
}

int vim_unsupported(struct vim_call *v, const char *what)
{
	return err_set(&v->client->err, ERR_UNSUPPORTED, "%s: Lunette does not support %s", v->method->name, what);
}

/* Clients send empty elements and false flags for what they do not use. */
static bool is_set(json_t *value)
{
	const char *text = text_of(value), *key;
	bool set = text && *text && strcmp(text, "false") != 0;
	json_t *member;

	EACH(member, value)
		set = set || is_set(member);
	json_object_foreach(value, key, member)
		set = set || (*key != '#' && is_set(member));
	return set;
}

int vim_only(struct vim_call *v, const json_t *value, const char *names)
{
	const char *key;
	json_t *member;

	json_object_foreach((json_t *)value, key, member)
		if (*key != '#' && strcmp(key, "_this") != 0 && !vim_has_word(names, key) && is_set(member))
			return vim_unsupported(v, key);
	return 0;
}

int vim_call(struct vim_call *v, const char *operation, json_t *args)
{
	return client_call(v->client, operation, args, NULL);
}

void vim_forget(struct vim_call *v)
{
	json_t *before = v->cache;

	v->cache = json_object();
	json_object_set(v->cache, "kept", json_object_get(before, "kept"));
	json_object_del(before, "kept");
	vim_keep(v, before);
}

static json_t *access_fault(const char *type, const char *privilege)
{
	return DATA(type, REF("object", "Folder", ID_ROOT), STR("privilegeId", privilege));
}

static json_t *fault_for(const struct vim_call *v, const struct err *err)
{
	static const struct {
		int error;
		const char *type, *file_members;
	} faults[] = {
		{ EINVAL, "InvalidArgument", "" },    { ERANGE, "InvalidArgument", "" },
		{ EOPNOTSUPP, "NotSupported", "" },   { EINTR, "RequestCanceled", "" },
		{ EBUSY, "InvalidState", "" },	      { ENODEV, "InvalidState", "" },
		{ EPERM, "InvalidState", "" },	      { ENOENT, "FileNotFound", "file" },
		{ ENOTDIR, "FileNotFound", "file" },  { EEXIST, "FileAlreadyExists", "file" },
		{ EROFS, "FileNotWritable", "file" }, { EISDIR, "FileFault", "file" },
		{ ESTALE, "FileFault", "file" },      { ENOSPC, "NoDiskSpace", "file datastore" },
	};
	const char *file = vim_arg_text(v->args, "name") ?: vim_arg_text(v->args, "datastorePath") ?: "";

	if (err->cause == ERR_ACCESS)
		return access_fault("NotAuthenticated", "System.View");
	if (err->cause == ERR_NOT_PERMITTED)
		return access_fault("NoPermission", "Lunette.Administrator");
	for (size_t i = 0; i < ARRAY_LEN(faults); i++)
		if (faults[i].error == err->errnum)
			return DATA(faults[i].type, STR(faults[i].file_members, file));
	return DATA("SystemError", VAL("reason", js_utf8(err->msg)));
}

/* Clients know files by their datastore paths. */
static json_t *message_for(struct vim_call *v, const struct err *err)
{
	const struct err kept = v->client->err;
	json_t *message = js_utf8(err->msg), *d;
	const json_t *list = strchr(err->msg, '/') && v->cache ? vim_try_query(v, "datastore.list", NULL) : NULL;
	char root[PATH_MAX];

	v->client->err = kept;
	EACH(d, json_object_get(list, "datastores")) {
		const size_t n = strlen(path_format(root, "%s/", js_string(d, "mountpoint")));

		for (const char *text, *at;
		     n > 1 && (at = strstr(text = text_of(message) ?: "", root)) != NULL && strlen(text) < PATH_MAX;) {
			json_auto_t *before = message;

			message = json_sprintf("%.*s[%s] %s", (int)(at - text), text, js_string(d, "name"), at + n);
			(void)before;
		}
	}
	return message;
}

json_t *vim_error(struct vim_call *v, int r)
{
	const struct err *err;

	if (!r && !v->failed.errnum)
		return NULL;
	err = v->failed.errnum ? &v->failed : &v->client->err;
	return DATA(NULL, VAL("fault", v->fault && !v->failed.errnum ? json_incref(v->fault) : fault_for(v, err)),
		    VAL("localizedMessage", message_for(v, err)));
}

void vim_release(struct vim_call *v)
{
	json_decref(v->args);
	json_decref(v->result);
	json_decref(v->fault);
	json_decref(v->cache);
}

/* Clients read currentSession to learn whether they must log in. */
static bool answer_without_session(struct vim_call *v)
{
	const json_t *spec = vim_arg(v->args, "specSet");
	json_t *contents;

	if (!v->method || !vim_has_word("Fetch RetrieveProperties RetrievePropertiesEx", v->method->name) ||
	    !js_is(vim_arg(spec, "objectSet.obj") ?: vim_arg(v->args, "_this"), "#kind", "SessionManager") ||
	    json_array_size(vim_arg_list(spec, "propSet.pathSet")) > 1 ||
	    !(vim_arg_is(spec, "propSet.pathSet", "currentSession") || vim_arg_is(v->args, "prop", "currentSession")))
		return false;
	if (v->method->run == vim_do_fetch)
		return true;
	contents = vim_add(vim_array("ObjectContent"),
			   DATA("ObjectContent", REF("obj", "SessionManager", "ha-sessionmgr")));
	v->result = v->method->run == vim_do_retrieve ? contents : DATA("RetrieveResult", VAL("objects", contents));
	return true;
}

/* Names the feature of a method that Lunette leaves out, or returns NULL. */
static const char *missing_feature(const char *method, const char *type)
{
	if (strstr(type, "ContentLibrary"))
		return "content libraries; clone a template, or import an OVA";
	if (str_equal(method, "CreateVApp") || str_equal(type, "VirtualApp"))
		return "vApps; group the VMs in a folder";
	return NULL;
}

static int dispatch(struct vim_call *v)
{
	const char *name = js_string(v->args, "#name");
	const json_t *self = vim_arg(v->args, "_this");
	const struct method *m = v->method = vim_method_find(name, js_string(self, "#kind"));
	const char *missing = missing_feature(name, js_string(self, "#kind") ?: "");
	struct vim_scope outer;
	int r = vim_session_resume(v);

	if (r && !(m && m->flags & ANONYMOUS && vim_type_is(js_string(self, "#kind"), m->type)))
		return r == -EACCES && answer_without_session(v) ? 0 : r;
	/* Zabbix tries vCenter's SessionManager first, and ESXi's only after this fault. */
	if (r && !vim_object_find(v, self, &v->self))
		return vim_fail(v,
				DATA("NotAuthenticated", REF("object", m->type, text_of(self) ?: ""),
				     STR("privilegeId", "System.View")),
				"there is no session; log in at the SessionManager of the service content");
	if (missing && (!m || (m->type && !vim_type_is(js_string(self, "#kind"), m->type))))
		return err_set(&v->client->err, ERR_UNSUPPORTED, "%s: Lunette does not support %s", name, missing);
	if (!m)
		return vim_fail(v,
				DATA("MethodNotFound", REF("receiver", js_string(self, "#kind"), text_of(self)),
				     STR("method", name)),
				"Lunette does not implement the method %s", name);
	r = m->flags & CHANGE ? client_command(v->client, "authorize", json_pack("{s:s}", "method", name), NULL, NULL)
			      : 0;
	if (!r)
		r = vim_object_need(v, self, m->type, &v->self);
	if (!r)
		r = vim_only(v, v->args, m->parameters);
	if (!r && vim_find_invalid(v->args))
		r = vim_invalid(v, vim_find_invalid(v->args));
	if (!r && m->flags & IN_GUEST)
		r = vim_guest_begin(v);
	if (r)
		return r;
	if (str_ends_nocase(name, "_Task"))
		return vim_task_start(v);
	outer = vim_enter_host(v, v->self.host);
	r = m->run(v);
	vim_leave_host(v, outer);
	return r;
}

static char *encode_fault(const json_t *error, size_t *size)
{
	json_t *fault = json_copy(json_object_get(error, "fault"));
	json_auto_t *body = NULL;
	char name[PATH_MAX];

	js_str(fault, "#xmlns", "urn:vim25");
	path_format(name, "%sFault", js_string(fault, "#type"));
	body = DATA(NULL, STR("faultcode", "ServerFaultCode"), STR("faultstring", js_string(error, "localizedMessage")),
		    VAL("detail", DATA(NULL, VAL(name, fault))));
	return vim_soap_encode("soapenv:Fault", body, size);
}

static char *encode_result(const struct vim_call *v, size_t *size)
{
	const char *namespace = strncmp(v->method->name, "Pbm", 3) == 0 ? "urn:pbm" : "urn:vim25";
	json_auto_t *body = DATA(NULL, STR("#xmlns", namespace), BOOL("#any", v->method->run == vim_do_fetch),
				 VAL("returnval", json_incref(v->result)));
	char name[PATH_MAX];

	return vim_soap_encode(path_format(name, "%sResponse", v->method->name), body, size);
}

int vim_serve_soap(struct request *q)
{
	struct vim_call v = { .client = q->client, .request = q };
	json_auto_t *error = NULL;
	MEM_AUTO char *body = NULL;
	size_t size = 0;
	char *text;
	int r = request_body(q, &body, &size);

	if (r)
		return r;
	v.cache = json_object();
	v.args = vim_soap_decode(body, size, &q->client->err);
	r = v.args ? dispatch(&v) : vim_fail(&v, EMPTY("InvalidRequest"), "%s", q->client->err.msg);
	error = vim_error(&v, r);
	text = error ? encode_fault(error, &size) : encode_result(&v, &size);
	vim_release(&v);
	reply(q, error || !text ? 500 : 200, XML_TYPE, text, text ? size : 0);
	free(text);
	return 0;
}

int vim_serve_versions(struct request *q)
{
	static const char text[] = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<namespaces version=\"1.0\"><namespace>"
				   "<name>urn:vim25</name><version>6.5</version></namespace></namespaces>\n";

	return reply(q, 200, XML_TYPE, text, sizeof(text) - 1);
}
