/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The host's other managers: storage, services, time, certificate, options, logs and licence. */
#include "api/vim/vim.h"
#include "common/clock.h"

#define LOG_LINES 2000
#define LINES_PER_CALL 1000

/* Only administrators may list the LUNs. */
GETTER(vim_get_storage_devices)
{
	json_t *luns = vim_array("ScsiLun"), *lun;

	EACH(lun, json_object_get(vim_try_query(v, "storage.list", NULL), "luns")) {
		const char *name = js_string(lun, "name") ?: "", *device = js_string(lun, "device") ?: "";

		vim_add(luns,
			DATA("HostScsiDisk", STR("deviceName", device), STR("deviceType", "disk"),
			     VAL("key", json_sprintf("key-vim.host.ScsiDisk-%s", name)),
			     STR("uuid canonicalName displayName", name), STR("lunType", "disk"),
			     STR("model", js_string(lun, "model")),
			     VAL("operationalState",
				 vim_add(vim_array("string"), json_string(js_string(lun, "error") ? "error" : "ok"))),
			     VAL("capacity", DATA("HostDiskDimensionsLba", INT("blockSize", 512),
						  LONG("block", js_number(lun, "bytes") / 512))),
			     STR("devicePath", device)));
	}
	return DATA("HostStorageDeviceInfo", VAL("scsiLun", luns), VAL("scsiTopology", EMPTY("HostScsiTopology")),
		    VAL("multipathInfo", EMPTY("HostMultipathInfo")), BOOL("softwareInternetScsiEnabled", true));
}

int vim_do_rescan(struct vim_call *v)
{
	return vim_call(v, "storage.rescan", NULL);
}

GETTER(vim_get_volumes)
{
	json_t *list = vim_array("HostFileSystemMountInfo"), *datastores = vim_own_datastores(v), *d;
	const char *id;

	json_object_foreach(datastores, id, d)
		vim_add(list, vim_datastore_mount(v, d));
	return DATA("HostFileSystemVolumeInfo",
		    VAL("volumeTypeList", vim_strings(vim_keep(v, json_pack("[s, s]", "VMFS", "NFS")))),
		    VAL("mountInfo", list));
}

GETTER(vim_get_services)
{
	json_t *list = vim_array("HostService"), *s;

	EACH(s, json_object_get(vim_query(v, "host.system.status", DATA(NULL, BOOL("services", true))), "services")) {
		const char *id = js_string(s, "Id") ?: "";

		vim_add(list, DATA("HostService", VAL("key", json_stringn(id, strcspn(id, "."))),
				   STR("label", js_string(s, "Description") ?: id), BOOL("required", !s_index),
				   BOOL("uninstallable", false), BOOL("running", js_is(s, "ActiveState", "active")),
				   STR("policy", js_is(s, "UnitFileState", "enabled") ? "on" : "off")));
	}
	return DATA("HostServiceInfo", VAL("service", list));
}

GETTER(vim_get_time_info)
{
	const json_t *s = vim_host_system(v, NULL);

	return DATA("HostDateTimeInfo",
		    VAL("timeZone",
			DATA("HostDateTimeSystemTimeZone", STR("key name description", js_string(s, "time_zone")),
			     VAL("gmtOffset", json_incref(vim_arg(s, "utc_offset_s"))))),
		    VAL("ntpConfig",
			DATA("HostNtpConfig", VAL("server", vim_strings(json_object_get(s, "time_servers"))))));
}

GETTER(vim_get_host_thumbprint)
{
	return json_string(js_string(vim_query(v, "host.certificate", NULL), "sha1") ?: "");
}

GETTER(vim_get_certificate_info)
{
	const json_t *c = vim_query(v, "host.certificate", NULL);

	return DATA("HostCertificateManagerCertificateInfo", STR("issuer", js_string(c, "issuer")),
		    TIME("notBefore", js_number(c, "valid_from")), TIME("notAfter", js_number(c, "expires")),
		    STR("subject", js_string(c, "issued_to")),
		    STR("status", js_number(c, "expires") < clock_wall_s() ? "expired" : "good"));
}

/* Those of ESXi's options that state a fact about Lunette. */
GETTER(vim_get_options)
{
	json_t *list = vim_array("OptionValue");

	vim_add(list, DATA("OptionValue", STR("key", "Config.HostAgent.log.level"), STR("value", "info")));
	vim_add(list, DATA("OptionValue", STR("key", "Config.HostAgent.plugins.solo.enableMob"), BOOL("value", false)));
	return vim_add(list, DATA("OptionValue", STR("key", "Misc.HostName"),
				  STR("value", js_string(vim_query(v, "host.status", NULL), "name"))));
}

/* A name that ends with a dot selects a group. */
int vim_do_query_options(struct vim_call *v)
{
	const char *name = vim_arg_text(v->args, "name") ?: "";
	json_t *options = vim_keep(v, vim_get_options(v, NULL)), *option;

	v->result = vim_array("OptionValue");
	EACH(option, items(options))
		if (js_is(option, "key", name) || ((!*name || str_ends_nocase(name, ".")) &&
						   strncmp(js_string(option, "key"), name, strlen(name)) == 0))
			vim_add(v->result, json_incref(option));
	return json_array_size(items(v->result))
		       ? 0
		       : vim_fail(v, DATA("InvalidName", STR("name", name)), "the host has no option \"%s\"", name);
}

static bool has_value(const json_t *option, const json_t *change)
{
	const json_t *value = vim_arg(option, "value");

	return vim_arg_is(change, "key", js_string(option, "key")) &&
	       (json_is_boolean(value) ? vim_arg_flag(change, "value") == json_is_true(value)
				       : vim_arg_is(change, "value", text_of(value) ?: ""));
}

/* Accepts only the values that the options have. */
int vim_do_update_options(struct vim_call *v)
{
	json_t *options = vim_keep(v, vim_get_options(v, NULL)), *option, *change;

	EACH(change, vim_arg_list(v->args, "changedValue")) {
		EACH(option, items(options))
			if (has_value(option, change))
				break;
		if (!option)
			return vim_unsupported(v, "changing the host's options");
	}
	return 0;
}

GETTER(vim_get_licenses)
{
	return vim_add(vim_array("LicenseManagerLicenseInfo"),
		       DATA("LicenseManagerLicenseInfo", STR("licenseKey", "00000-00000-00000-00000-00000"),
			    STR("editionKey", "lgpl"), STR("name", "Lunette, free software under the GNU LGPL"),
			    INT("total used", 0), STR("costUnit", "")));
}

static const char *const logs[][3] = { { "hostd", "daemon", "The host daemon's log" },
				       { "messages", "system", "The system log" },
				       { "audit", "audit", "The audit log" } };

int vim_do_list_logs(struct vim_call *v)
{
	v->result = vim_array("DiagnosticManagerLogDescriptor");
	for (size_t i = 0; i < ARRAY_LEN(logs); i++)
		vim_add(v->result, DATA("DiagnosticManagerLogDescriptor", STR("key fileName", logs[i][0]),
					STR("creator", "hostd"), STR("format", "plain"), STR("mimeType", "text/plain"),
					VAL("info", vim_description(NULL, logs[i][2]))));
	return 0;
}

/* Lines count from 1, at the start of the part of the log that is served. */
int vim_do_browse_log(struct vim_call *v)
{
	const int64_t start = vim_arg_number(v->args, "start", 1),
		      limit = vim_arg_number(v->args, "lines", 0) ?: LINES_PER_CALL;
	json_t *lines, *args;
	struct object host = { 0 };
	const char *text;
	int64_t n = 0;
	size_t i = 0;

	while (!vim_arg_is(v->args, "key", logs[i][0]))
		if (++i == ARRAY_LEN(logs))
			return vim_invalid(v, "key");
	if (vim_arg(v->args, "host") && vim_object_need(v, vim_arg(v->args, "host"), "HostSystem", &host))
		return -EINVAL;
	args = DATA(NULL, STR("source", logs[i][1]), INT("lines", LOG_LINES),
		    STR("host", js_flag(host.data, "local") ? NULL : js_string(host.data, "name")));
	text = js_string(vim_query(v, "host.logs", args), "text") ?: "";
	lines = vim_array("string");
	for (size_t len; *text; text += len + !!text[len]) {
		len = strcspn(text, "\n");
		if (++n >= start && (int64_t)json_array_size(items(lines)) < limit)
			vim_add(lines, json_stringn(text, len));
	}
	v->result = DATA("DiagnosticManagerLogHeader",
			 INT("lineStart", start < 1   ? 1
					  : start > n ? n
						      : start),
			 INT("lineEnd", n), VAL("lineText", lines));
	return 0;
}
