# SPDX-License-Identifier: LGPL-2.1-or-later
AC_PREREQ([2.71])
AC_INIT([lunette], [0.5.0])
AC_CONFIG_SRCDIR([common/le.h])
AC_CONFIG_AUX_DIR([.])
AC_CONFIG_MACRO_DIRS([m4])
AC_CONFIG_HEADERS([config.h])
AM_INIT_AUTOMAKE([1.16 foreign subdir-objects parallel-tests dist-xz no-dist-gzip tar-pax -Wall])
AM_SILENT_RULES([yes])
AC_CANONICAL_HOST
AC_USE_SYSTEM_EXTENSIONS
AC_SYS_LARGEFILE
AC_PROG_CC
AC_COMPILE_IFELSE([AC_LANG_SOURCE([[
#if __GNUC__ < 16 && __clang_major__ < 22
#error too old
#endif
]])], [], [AC_MSG_ERROR([$CC is too old: Lunette needs GCC 16 or clang 22; see doc/building.md])])
AM_PROG_AR
AC_PROG_RANLIB
PKG_PROG_PKG_CONFIG

AC_ARG_ENABLE([werror], [AS_HELP_STRING([--enable-werror], [treat warnings as errors])])
AC_ARG_ENABLE([sanitizers],
	[AS_HELP_STRING([--enable-sanitizers=LIST], [build with -fsanitize=LIST, e.g. address,undefined])])
AC_ARG_WITH([systemd],
	[AS_HELP_STRING([--without-systemd], [no readiness notification and no scopes])], [], [with_systemd=check])

AC_ARG_ENABLE([hypervisor],
	[AS_HELP_STRING([--disable-hypervisor], [build only the storage programs])], [], [enable_hypervisor=yes])
AC_ARG_ENABLE([static-programs],
	[AS_HELP_STRING([--enable-static-programs], [link the storage programs statically, for a rescue system])],
	[], [enable_static_programs=no])
AC_ARG_WITH([web], [AS_HELP_STRING([--without-web], [no web console; builds without Node.js])], [], [with_web=yes])
AC_ARG_WITH([nbdkit], [AS_HELP_STRING([--without-nbdkit], [no plugin for nbdkit])], [], [with_nbdkit=check])
AS_IF([test "x$enable_static_programs" = xyes], [
	enable_hypervisor=no with_nbdkit=no with_systemd=no
	PKG_CONFIG="$PKG_CONFIG --static"])
AS_IF([test "x$enable_hypervisor" = xno], [with_web=no])
AM_CONDITIONAL([HYPERVISOR], [test "x$enable_hypervisor" != xno])
AM_CONDITIONAL([STATIC_PROGRAMS], [test "x$enable_static_programs" = xyes])
AM_CONDITIONAL([HAVE_WEB], [test "x$with_web" != xno])

# LUNETTE_MISSING(WHAT, DEBIAN-PACKAGE): all that is missing is reported together.
lunette_missing=
m4_define([LUNETTE_MISSING], [lunette_missing="$lunette_missing
  $1 (Debian: $2)"])
# LUNETTE_NEED(VARIABLE, MODULES, DEBIAN-PACKAGE)
m4_define([LUNETTE_NEED], [PKG_CHECK_MODULES([$1], [$2], [], [LUNETTE_MISSING([$2], [$3])])])

LUNETTE_NEED([URING], [liburing >= 2.2], [liburing-dev])
LUNETTE_NEED([FUSE], [fuse3 >= 3.10], [libfuse3-dev])
LUNETTE_NEED([JANSSON], [jansson >= 2.14], [libjansson-dev])
LUNETTE_NEED([SECCOMP], [libseccomp >= 2.5], [libseccomp-dev])
LUNETTE_NEED([NETTLE], [nettle], [nettle-dev])
LUNETTE_NEED([BLKID], [blkid >= 2.36], [libblkid-dev])
AC_CHECK_LIB([aio], [io_setup], [AIO_LIBS=-laio], [LUNETTE_MISSING([libaio], [libaio-dev])])
AC_SUBST([AIO_LIBS])
AS_IF([test "x$enable_static_programs" = xyes], [
	LUNETTE_NEED([ZLIB], [zlib], [zlib1g-dev])
], [
	LUNETTE_NEED([NFS], [libnfs >= 4.0.0 libnfs < 6], [libnfs-dev])
	LUNETTE_NEED([ISAL], [libisal >= 2.30], [libisal-dev])
	LUNETTE_NEED([ISCSI], [libiscsi >= 1.19], [libiscsi-dev])
	LUNETTE_NEED([GNUTLS], [gnutls >= 3.7], [libgnutls28-dev])
	LUNETTE_NEED([ARCHIVE], [libarchive >= 3.6], [libarchive-dev])
	LUNETTE_NEED([XML], [libxml-2.0 >= 2.9], [libxml2-dev])
])
AS_IF([test "x$enable_hypervisor" != xno], [
	AS_CASE([$host_cpu], [x86_64], [],
		[AC_MSG_ERROR([the hypervisor needs x86-64; configure with --disable-hypervisor])])
	LUNETTE_NEED([COROSYNC], [libcpg >= 3.1 libquorum >= 3.1], [libcpg-dev libquorum-dev])
	LUNETTE_NEED([GLIB], [glib-2.0 >= 2.68], [libglib2.0-dev])
	LUNETTE_NEED([YAML], [yaml-0.1 >= 0.2], [libyaml-dev])
	LUNETTE_NEED([LWS], [libwebsockets >= 4.1 libssl], [libwebsockets-dev libssl-dev])
	LUNETTE_NEED([RRD], [librrd >= 1.7], [librrd-dev])
	LUNETTE_NEED([CURL], [libcurl >= 7.74], [libcurl4-gnutls-dev])
	LUNETTE_NEED([CRYPT], [libcrypt], [libcrypt-dev])
	LUNETTE_NEED([LOGIN], [pam libcrypt liboath], [libpam0g-dev libaudit-dev libcrypt-dev liboath-dev])
])
AC_PATH_PROG([NPM], [npm])
AS_IF([test "x$with_web" != xno], [
	AS_IF([test "x$NPM" = x || ! node -e 'process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)'],
		[AC_MSG_ERROR([the web console needs Node.js 26 or later, with npm; see doc/building.md, or use --without-web])])])
AS_IF([test "x$with_nbdkit" != xno],
	[PKG_CHECK_MODULES([NBDKIT], [nbdkit >= 1.32], [with_nbdkit=yes],
		[AS_IF([test "x$with_nbdkit" = xyes], [LUNETTE_MISSING([nbdkit >= 1.32], [nbdkit-plugin-dev])])
		with_nbdkit=no])])
AM_CONDITIONAL([HAVE_NBDKIT], [test "x$with_nbdkit" = xyes])
AC_SUBST([NBDKIT_PLUGINDIR], ['$(libdir)/nbdkit/plugins'])
AS_IF([test "x$with_systemd" != xno],
	[PKG_CHECK_MODULES([SYSTEMD], [libsystemd],
		[AC_DEFINE([HAVE_SYSTEMD], [1], [libsystemd is there])],
		[AS_IF([test "x$with_systemd" = xyes], [LUNETTE_MISSING([libsystemd], [libsystemd-dev])])])])
AS_IF([test "x$lunette_missing" != x],
	[AC_MSG_ERROR([these are missing or too old; doc/building.md lists the packages:$lunette_missing])])
PKG_CHECK_MODULES([CHECK], [check >= 0.15], [have_check=yes], [have_check=no])
AM_CONDITIONAL([HAVE_CHECK], [test "x$have_check" = xyes])

# Tests start Python often.  Where it's a script that looks for the interpreter (pyenv, asdf), that takes longer
# than what is run: the interpreter's directory goes before PATH.
python_dir=`python3 -c 'import os, sys; print(os.path.dirname(sys.executable))' 2>/dev/null`
AS_IF([test "x$python_dir" != x && test "$python_dir/python3" != "`command -v python3`"],
	[PYTHON_PATH="$python_dir:"], [PYTHON_PATH=])
AC_SUBST([PYTHON_PATH])

# Flags: each is probed, the compilers differ.
WARN_CFLAGS=
LUNETTE_CONV_CFLAGS=
m4_define([lunette_probe], [
	AS_VAR_PUSHDEF([cv], [lunette_cv_cflag_$2])
	AC_CACHE_CHECK([whether $CC takes $2], [cv], [
		save_CFLAGS=$CFLAGS
		CFLAGS="$CFLAGS -Werror $2"
		AC_COMPILE_IFELSE([AC_LANG_PROGRAM()], [AS_VAR_SET([cv], [yes])], [AS_VAR_SET([cv], [no])])
		CFLAGS=$save_CFLAGS])
	AS_VAR_IF([cv], [yes], [$1="$$1 $2"])
	AS_VAR_POPDEF([cv])])
lunette_probe([WARN_CFLAGS], [-Wall])
lunette_probe([WARN_CFLAGS], [-Wextra])
lunette_probe([WARN_CFLAGS], [-Wshadow])
lunette_probe([WARN_CFLAGS], [-Wvla])
lunette_probe([WARN_CFLAGS], [-Wundef])
lunette_probe([WARN_CFLAGS], [-Wformat=2])
lunette_probe([WARN_CFLAGS], [-Wcast-align=strict])
lunette_probe([WARN_CFLAGS], [-Wwrite-strings])
lunette_probe([WARN_CFLAGS], [-Wstrict-prototypes])
lunette_probe([WARN_CFLAGS], [-Wmissing-prototypes])
lunette_probe([WARN_CFLAGS], [-Wold-style-definition])
lunette_probe([WARN_CFLAGS], [-Wimplicit-fallthrough])
lunette_probe([WARN_CFLAGS], [-fno-strict-aliasing])
# Otherwise GCC's initializers leave stack bytes in padding and unions, which could reach a disk or a socket.
lunette_probe([WARN_CFLAGS], [-fzero-init-padding-bits=all])
lunette_probe([WARN_CFLAGS], [-fno-omit-frame-pointer])
lunette_probe([WARN_CFLAGS], [-fstack-protector-strong])
lunette_probe([LUNETTE_CONV_CFLAGS], [-Wconversion])
AS_IF([test "x$enable_werror" = xyes], [WARN_CFLAGS="$WARN_CFLAGS -Werror"])
# The link commands also get these flags.  LDFLAGS would override a target that turns the sanitizers off.
AS_IF([test "x$enable_sanitizers" != x && test "x$enable_sanitizers" != xno], [
	WARN_CFLAGS="$WARN_CFLAGS -fsanitize=$enable_sanitizers -fno-sanitize-recover=all"])
# The libraries go into programs and into a plugin.
PIC_CFLAGS="-fPIC -fvisibility=hidden"
AC_SUBST([PIC_CFLAGS])
AC_SUBST([WARN_CFLAGS])
AC_SUBST([LUNETTE_CONV_CFLAGS])
AS_IF([test "x$enable_sanitizers" = x], [LDFLAGS="$LDFLAGS -Wl,-z,relro,-z,now"])
# Debian's compilers pass these by default, and others do not.
LDFLAGS="$LDFLAGS -Wl,--as-needed,--build-id"

AS_IF([test "x$enable_static_programs" = xyes], [LDFLAGS="$LDFLAGS -static"])

# Where the installed programs find each other.
lunette_expand() (
	test "x$prefix" != xNONE || prefix=$ac_default_prefix
	test "x$exec_prefix" != xNONE || exec_prefix=$prefix
	eval "dir=\"$[1]\""
	eval "echo \"$dir\""
)
AC_DEFINE_UNQUOTED([LUNETTE_BINDIR], ["`lunette_expand "$bindir"`"], [Installed programs])
AC_DEFINE_UNQUOTED([LUNETTE_LIBEXECDIR], ["`lunette_expand "$libexecdir/$PACKAGE"`"], [Installed helper programs])
AC_DEFINE_UNQUOTED([LUNETTE_DATADIR], ["`lunette_expand "$datadir/$PACKAGE"`"], [Installed data])
AC_DEFINE_UNQUOTED([LUNETTE_PLUGINDIR], ["`lunette_expand "$libdir/nbdkit/plugins"`"], [Installed nbdkit plugins])

AC_CONFIG_FILES([Makefile])
AC_OUTPUT
AS_ECHO(["
lunette $PACKAGE_VERSION
  compiler     $CC
  hypervisor   ${enable_hypervisor}
  static       ${enable_static_programs}
  sanitizers   ${enable_sanitizers:-no}
  systemd      ${with_systemd}
  nbdkit       ${with_nbdkit}
  web console  ${with_web}
  unit tests   $have_check
"])
