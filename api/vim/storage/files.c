/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The datastore browser, the FileManager and the VirtualDiskManager. */
#include <fnmatch.h>

#include "api/vim/vim.h"

#define MAX_FOLDER_DEPTH 32u
#define EXTENTS "*-@(flat|delta|sesparse|ctk|rdm|rdmp|[sf][0-9][0-9][0-9]).vmdk"

/* The prefix of the names of the file's query and info types. */
static const char *kind_of(const json_t *file)
{
	static const char *const kinds[][2] = {
		{ EXTENTS, "Extent" },		{ "*.vmdk", "VmDisk" },	  { "*.vmx", "VmConfig" },
		{ "*.vmtx", "TemplateConfig" }, { "*.iso", "IsoImage" },  { "*.flp", "FloppyImage" },
		{ "*.log", "VmLog" },		{ "*.nvram", "VmNvram" }, { "*.vmsn", "VmSnapshot" },
	};

	if (js_is(file, "type", "directory"))
		return "Folder";
	for (size_t i = 0; i < ARRAY_LEN(kinds); i++)
		if (!fnmatch(kinds[i][0], js_string(file, "name"), FNM_EXTMATCH | FNM_CASEFOLD))
			return kinds[i][1];
	return "";
}

static bool has_query(const json_t *spec, const char *kind)
{
	char type[PATH_MAX];
	json_t *q;

	EACH(q, vim_arg_list(spec, "query"))
		if (strcmp(js_string(q, "#type") ?: "FileQuery", path_format(type, "%sFileQuery", kind)) == 0)
			return true;
	return false;
}

static bool name_matches(const json_t *spec, const char *name)
{
	json_t *pattern;

	EACH(pattern, vim_arg_list(spec, "matchPattern"))
		if (js_is(pattern, "#text", name) ||
		    !fnmatch(text_of(pattern) ?: "", name,
			     vim_arg_flag(spec, "searchCaseInsensitive") ? FNM_CASEFOLD : 0))
			return true;
	return !vim_arg(spec, "matchPattern");
}

/* Returns NULL if the search does not select the file. */
static json_t *describe(struct vim_call *v, const json_t *spec, const json_t *file, const char *path)
{
	const char *kind = kind_of(file);
	const json_t *disk;
	char type[PATH_MAX];
	json_t *info;

	if (!name_matches(spec, js_string(file, "name")) || (strcmp(kind, "Extent") == 0 && has_query(spec, "VmDisk")))
		return NULL;
	if (vim_arg(spec, "query") && !has_query(spec, kind) && !has_query(spec, ""))
		return NULL;
	if (!has_query(spec, kind) && strcmp(kind, "Folder") != 0)
		kind = "";
	disk = strcmp(kind, "VmDisk") == 0 ? vim_disk_info(v, path) : NULL;
	info = DATA(path_format(type, "%sFileInfo", kind), STR("path", js_string(file, "name")),
		    LONG("fileSize", disk ? js_number(disk, "allocated_bytes") : js_number(file, "bytes")),
		    TIME("modification", js_number(file, "modified") ?: 1));
	if (disk)
		vim_extend(info, DATA(NULL, STR("diskType", "VirtualDiskFlatVer2BackingInfo"),
				      LONG("capacityKb", js_number(disk, "bytes") / 1024),
				      STR("controllerType", js_is(disk, "adapter", "ide") ? "VirtualIDEController"
							    : js_is(disk, "adapter", "buslogic")
								    ? "VirtualBusLogicController"
								    : "VirtualLsiLogicController"),
				      BOOL("thin", js_flag(disk, "thin"))));
	return info;
}

static int search(struct vim_call *v, const char *folder, unsigned depth, json_t *results)
{
	const char *separator = str_ends_nocase(folder, "/") || str_ends_nocase(folder, "] ") ? ""
				: strcmp(strchrnul(folder, ']'), "]") == 0		      ? " "
											      : "/";
	json_auto_t *listing = NULL, *files = vim_array("FileInfo");
	const json_t *spec = vim_arg(v->args, "searchSpec");
	int r = depth > MAX_FOLDER_DEPTH
			? vim_unsupported(v, "folders of this depth")
			: client_call(v->client, "file.list", DATA(NULL, STR("path", folder)), &listing);
	char path[PATH_MAX];
	size_t folders = 0;
	json_t *file;

	if (r)
		return r;
	vim_add(results, DATA("HostDatastoreBrowserSearchResults",
			      VAL("datastore", vim_ref_to("Datastore", vim_datastore_of(v, folder))),
			      VAL("folderPath", json_sprintf("%s%s", folder, depth ? "/" : "")),
			      VAL("file", json_incref(files))));
	EACH(file, r ? NULL : json_object_get(listing, "files")) {
		const bool is_folder = js_is(file, "type", "directory");
		json_t *info;

		if (!fnmatch(".*.sf", js_string(file, "name"), 0))
			continue;
		info = describe(v, spec, file, path_format(path, "%s%s%s", folder, separator, js_string(file, "name")));
		if (info && is_folder && vim_arg_flag(spec, "sortFoldersFirst"))
			json_array_insert_new(items(files), folders++, info);
		else
			vim_add(files, info);
		if (is_folder && v->method->operation)
			r = search(v, path, depth + 1, results);
	}
	return r;
}

int vim_do_search(struct vim_call *v)
{
	json_auto_t *results = vim_array("HostDatastoreBrowserSearchResults");
	json_t *q;
	int r = 0;

	EACH(q, vim_arg_list(v->args, "searchSpec.query")) {
		if (!r)
			r = vim_only(v, q, "details");
	}
	if (!r)
		r = search(v, vim_arg_text(v->args, "datastorePath") ?: "", 0, results);
	v->result = json_incref(v->method->operation ? results : json_array_get(items(results), 0));
	return r;
}

static json_t *path_args(const struct vim_call *v)
{
	return DATA(NULL, STR("path", vim_arg_text(v->args, "name") ?: vim_arg_text(v->args, "sourceName")),
		    STR("to", vim_arg_text(v->args, "destinationName") ?: vim_arg_text(v->args, "destName")),
		    VAL("replace", vim_arg_flag(v->args, "force") ? json_true() : NULL));
}

/* With its parents, the directory may exist, as for "mkdir -p". */
int vim_do_make_directory(struct vim_call *v)
{
	const bool parents = vim_arg_flag(v->args, "createParentDirectories");
	const int r = vim_call(v, "file.mkdir", vim_extend(path_args(v), DATA(NULL, BOOL("parents", parents))));
	const struct err cause = v->client->err;

	if (r == -EEXIST && parents && vim_try_query(v, "file.list", path_args(v)))
		return 0;
	v->client->err = cause;
	return r;
}

int vim_do_file_operation(struct vim_call *v)
{
	return client_call(v->client, v->method->operation, path_args(v), NULL);
}

static const char *native_name(const char *name)
{
	static const char *const names[][2] = { { "preallocated", "zeroedthick" },
						{ "thick", "zeroedthick" },
						{ "eagerZeroedThick", "eagerzeroedthick" },
						{ "lsiLogic", "lsilogic" },
						{ "busLogic", "buslogic" } };

	for (size_t i = 0; name && i < ARRAY_LEN(names); i++)
		if (strcmp(names[i][0], name) == 0)
			return names[i][1];
	return name;
}

int64_t vim_kb_to_bytes(int64_t kb)
{
	return kb < 0 || kb > INT64_MAX / 1024 ? -1 : kb * 1024;
}

int vim_do_disk_operation(struct vim_call *v)
{
	const json_t *spec = vim_arg(v->args, "spec") ?: vim_arg(v->args, "destSpec");
	const int64_t kb = vim_arg_number(v->args, "spec.capacityKb", vim_arg_number(v->args, "newCapacityKb", 0));
	json_auto_t *args =
		vim_extend(path_args(v), DATA(NULL, STR("format", native_name(vim_arg_text(spec, "diskType"))),
					      STR("adapter", native_name(vim_arg_text(spec, "adapterType"))),
					      VAL("bytes", kb ? json_integer(vim_kb_to_bytes(kb)) : NULL)));
	int r;

	v->result = json_incref(vim_arg(args, "to") ?: vim_arg(args, "path"));
	r = vim_only(v, spec, "diskType adapterType capacityKb");
	if (!r)
		r = vim_call(v, v->method->operation, json_incref(args));
	if (!r && vim_arg_flag(v->args, "eagerZero"))
		r = vim_call(v, "disk.fill", vim_extend(path_args(v), DATA(NULL, STR("how", "zero"))));
	return r;
}

/* A delta disk has the UUID of its parent. */
int vim_do_disk_uuid(struct vim_call *v)
{
	const json_t *info = vim_query(v, "disk.info", path_args(v));

	for (unsigned depth = 0; !vim_arg(info, "uuid") && vim_arg(info, "parent") && depth < SNAP_MAX_LINKS; depth++)
		info = vim_disk_info(v, js_string(info, "parent"));
	v->result = json_incref(vim_arg(info, "uuid"));
	return v->result ? 0
			 : vim_fail(v, DATA("FileFault", STR("file", vim_arg_text(v->args, "name"))),
				    "the disk has no UUID");
}

static const char *disk_type(const json_t *info)
{
	return js_is(info, "format", "thin")		   ? "thin"
	       : js_is(info, "format", "eagerzeroedthick") ? "eagerZeroedThick"
	       : js_is(info, "format", "zeroedthick")	   ? "preallocated"
	       : js_is(info, "format", "sesparse")	   ? "seSparse"
							   : "delta";
}

/* This method and the next are not in the WSDL. */
int vim_do_disk_info(struct vim_call *v)
{
	const char *path = vim_arg_text(v->args, "name") ?: "";

	v->result = vim_array("VirtualDiskInfo");
	for (unsigned depth = 0; path && depth < (vim_arg_flag(v->args, "includeParents") ? SNAP_MAX_LINKS : 1);
	     depth++) {
		const json_t *info = vim_query(v, "disk.info", DATA(NULL, STR("path", path), BOOL("format", true)));

		vim_add(v->result, DATA("VirtualDiskInfo", VAL("unit", DATA(NULL, STR("name", path))),
					STR("diskType", disk_type(info)), STR("parent", js_string(info, "parent"))));
		path = js_string(info, "parent");
	}
	return 0;
}

int vim_do_child_disk(struct vim_call *v)
{
	return vim_call(v, "disk.link",
			DATA(NULL, STR("path", vim_arg_text(v->args, "parentName")),
			     STR("to", vim_arg_text(v->args, "childName"))));
}

int vim_do_fill_disk(struct vim_call *v)
{
	return vim_call(v, "disk.fill", vim_extend(path_args(v), DATA(NULL, STR("how", v->method->operation))));
}

int vim_do_disk_geometry(struct vim_call *v)
{
	const json_t *info = vim_query(v, "disk.info", path_args(v));
	const uint64_t sectors = js_number(info, "bytes") / 512;
	const bool ide = js_is(info, "adapter", "ide");
	const unsigned heads = ide		    ? 16
			       : sectors < 1u << 21 ? 64
			       : sectors < 1u << 22 ? 128
						    : 255,
		       per_track = ide || heads == 255 ? 63 : 32;

	v->result = DATA("HostDiskDimensionsChs",
			 LONG("cylinder", min_u64(sectors / heads / per_track, ide ? 16383 : UINT64_MAX)),
			 INT("head", heads), INT("sector", per_track));
	return 0;
}
