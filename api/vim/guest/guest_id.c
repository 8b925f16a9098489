/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Converts between guestOS in a .vmx (debian10-64) and the API's guestId (debian10_64Guest). */
#include <ctype.h>
#include <fnmatch.h>

#include "api/vim/vim.h"

/* Those that the rule does not cover. */
static const char *const names[][2] = {
	{ "other-64", "otherGuest64" },
	{ "otherlinux", "otherLinuxGuest" },
	{ "otherlinux-64", "otherLinux64Guest" },
	{ "other26xlinux", "other26xLinuxGuest" },
	{ "other26xlinux-64", "other26xLinux64Guest" },
	{ "other3xlinux", "other3xLinuxGuest" },
	{ "other3xlinux-64", "other3xLinux64Guest" },
	{ "other4xlinux-64", "other4xLinux64Guest" },
	{ "other5xlinux-64", "other5xLinux64Guest" },
	{ "other6xlinux-64", "other6xLinux64Guest" },
	{ "windows2022srvnext-64", "windows2022srvNext_64Guest" },
	{ "almalinux-64", "almalinux_64Guest" },
	{ "rockylinux-64", "rockylinux_64Guest" },
	{ "vmware-photon-64", "vmwarePhoton64Guest" },
	{ "winxppro", "winXPProGuest" },
	{ "winnetstandard", "winNetStandardGuest" },
	{ "winnetenterprise", "winNetEnterpriseGuest" },
	{ "longhorn-64", "winLonghorn64Guest" },
	{ "windows7srv-64", "windows7Server64Guest" },
	{ "windows8srv-64", "windows8Server64Guest" },
	{ "windows9srv-64", "windows9Server64Guest" },
	{ "windows2019srv-64", "windows2019srv_64Guest" },
	{ "windows2019srvnext-64", "windows2019srvNext_64Guest" },
};

/* By the start of guestOS.  The number that follows is part of the name. */
static const struct family {
	const char *prefix, *name, *family;
} families[] = {
	{ "almalinux", "AlmaLinux", "linuxGuest" },
	{ "amazonlinux", "Amazon Linux", "linuxGuest" },
	{ "asianux", "Asianux", "linuxGuest" },
	{ "centos", "CentOS", "linuxGuest" },
	{ "coreos", "CoreOS Linux", "linuxGuest" },
	{ "darwin", "Apple macOS, Darwin", "darwinGuestFamily" },
	{ "debian", "Debian GNU/Linux", "linuxGuest" },
	{ "dos", "Microsoft MS-DOS", "otherGuestFamily" },
	{ "fedora", "Red Hat Fedora", "linuxGuest" },
	{ "freebsd", "FreeBSD", "otherGuestFamily" },
	{ "genericlinux", "Other Linux", "linuxGuest" },
	{ "longhorn", "Microsoft Windows Server 2008", "windowsGuest" },
	{ "mandr", "Mandriva Linux", "linuxGuest" },
	{ "netware", "Novell NetWare", "netwareGuest" },
	{ "opensuse", "SUSE openSUSE", "linuxGuest" },
	{ "oraclelinux", "Oracle Linux", "linuxGuest" },
	{ "other*linux", "Other Linux", "linuxGuest" },
	{ "other", "Other", "otherGuestFamily" },
	{ "redhat", "Red Hat Linux", "linuxGuest" },
	{ "rhel", "Red Hat Enterprise Linux", "linuxGuest" },
	{ "rockylinux", "Rocky Linux", "linuxGuest" },
	{ "sles", "SUSE Linux Enterprise", "linuxGuest" },
	{ "solaris", "Oracle Solaris", "solarisGuest" },
	{ "suse", "SUSE Linux", "linuxGuest" },
	{ "ubuntu", "Ubuntu Linux", "linuxGuest" },
	{ "vmkernel", "VMware ESXi", "otherGuestFamily" },
	{ "vmware-photon", "VMware Photon OS", "linuxGuest" },
	{ "windows7srv", "Microsoft Windows Server 2008 R2", "windowsGuest" },
	{ "windows8srv", "Microsoft Windows Server 2012", "windowsGuest" },
	{ "windows9srv", "Microsoft Windows Server 2016", "windowsGuest" },
	{ "windows2019srvnext", "Microsoft Windows Server 2022", "windowsGuest" },
	{ "windows2019srv", "Microsoft Windows Server 2019", "windowsGuest" },
	{ "windows2022srvnext", "Microsoft Windows Server 2025", "windowsGuest" },
	{ "windows9", "Microsoft Windows 10", "windowsGuest" },
	{ "windows", "Microsoft Windows", "windowsGuest" },
	{ "win*", "Microsoft Windows", "windowsGuest" },
};

static const struct family *family_of(const char *guest_os)
{
	char pattern[PATH_MAX];

	for (const struct family *f = families; guest_os && f < families + ARRAY_LEN(families); f++)
		if (!fnmatch(path_format(pattern, "%s*", f->prefix), guest_os, FNM_CASEFOLD))
			return f;
	return NULL;
}

const char *vim_guest_family(const char *guest_os)
{
	return family_of(guest_os) ? family_of(guest_os)->family : "otherGuestFamily";
}

json_t *vim_guest_full_name(const char *guest_os)
{
	const struct family *f = family_of(guest_os && *guest_os ? guest_os : (guest_os = "other"));
	const char *number = f && !strchr(f->prefix, '*') ? guest_os + strlen(f->prefix) : "";
	const int digits = (int)strspn(number, "0123456789");

	if (!f)
		return json_string(guest_os);
	return json_sprintf("%s%s%.*s (%s-bit)", f->name, digits ? " " : "", digits, number,
			    str_ends_nocase(guest_os, "-64") ? "64" : "32");
}

json_t *vim_guest_id_from_vmx(const char *guest_os)
{
	const char *os = guest_os && *guest_os ? guest_os : "other";
	const int stem = (int)strlen(os) - 3;

	for (size_t i = 0; i < ARRAY_LEN(names); i++)
		if (strcasecmp(names[i][0], os) == 0)
			return json_string(names[i][1]);
	if (stem < 1 || !str_ends_nocase(os, "-64"))
		return json_sprintf("%sGuest", os);
	return json_sprintf("%.*s%s64Guest", stem, os, isdigit((unsigned char)os[stem - 1]) ? "_" : "");
}

json_t *vim_guest_id_to_vmx(const char *guest_id)
{
	static const char *const endings[][2] = { { "_64Guest", "-64" }, { "64Guest", "-64" }, { "Guest", "" } };

	for (size_t i = 0; i < ARRAY_LEN(names); i++)
		if (strcmp(names[i][1], guest_id) == 0)
			return json_string(names[i][0]);
	for (size_t i = 0; i < ARRAY_LEN(endings); i++)
		if (family_of(guest_id) && str_ends_nocase(guest_id, endings[i][0]))
			return json_sprintf("%.*s%s", (int)(strlen(guest_id) - strlen(endings[i][0])), guest_id,
					    endings[i][1]);
	return NULL;
}

json_t *vim_guest_ids(void)
{
	static const struct {
		const char *stem;
		unsigned first, last;
	} series[] = { { "centos", 6, 9 },  { "debian", 6, 12 },  { "freebsd", 11, 14 }, { "oracleLinux", 6, 9 },
		       { "rhel", 5, 9 },    { "sles", 11, 12 },	  { "sles", 15, 16 },	 { "solaris", 10, 11 },
		       { "windows", 7, 9 }, { "windows", 11, 11 } };
	static const char *const others[] = { "otherGuest",	 "coreos64Guest", "dosGuest",	  "fedora64Guest",
					      "opensuse64Guest", "ubuntuGuest",	  "ubuntu64Guest" };
	json_t *ids = json_array();

	for (size_t i = 0; i < ARRAY_LEN(names); i++)
		json_array_append_new(ids, json_string(names[i][1]));
	for (size_t i = 0; i < ARRAY_LEN(others); i++)
		json_array_append_new(ids, json_string(others[i]));
	for (size_t i = 0; i < ARRAY_LEN(series); i++)
		for (unsigned version = series[i].first; version <= series[i].last; version++)
			json_array_append_new(ids, json_sprintf("%s%u_64Guest", series[i].stem, version));
	return ids;
}
