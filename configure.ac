# SPDX-License-Identifier: LGPL-2.1-or-later
AC_PREREQ([2.71])
AC_INIT([lunette], [0.2.0])
AC_CONFIG_SRCDIR([common/le.h])
AC_CONFIG_AUX_DIR([.])
AC_CONFIG_MACRO_DIRS([m4])
AC_CONFIG_HEADERS([config.h])
AM_INIT_AUTOMAKE([1.16 foreign subdir-objects parallel-tests dist-xz no-dist-gzip tar-pax -Wall])
AM_SILENT_RULES([yes])
AC_USE_SYSTEM_EXTENSIONS
AC_SYS_LARGEFILE
AC_PROG_CC
AM_PROG_AR
AC_PROG_RANLIB
PKG_PROG_PKG_CONFIG

AC_ARG_ENABLE([werror], [AS_HELP_STRING([--enable-werror], [treat warnings as errors])])
AC_ARG_ENABLE([sanitizers],
	[AS_HELP_STRING([--enable-sanitizers=LIST], [build with -fsanitize=LIST, e.g. address,undefined])])
AC_ARG_WITH([systemd],
	[AS_HELP_STRING([--without-systemd], [no readiness notification and no scopes])], [], [with_systemd=check])

PKG_CHECK_MODULES([URING], [liburing >= 2.2])
PKG_CHECK_MODULES([FUSE], [fuse3 >= 3.13])
PKG_CHECK_MODULES([JANSSON], [jansson >= 2.14])
PKG_CHECK_MODULES([LIBMOUNT], [mount >= 2.36])
PKG_CHECK_MODULES([BLKID], [blkid >= 2.36])
PKG_CHECK_MODULES([ISCSI], [libiscsi >= 1.19])
PKG_CHECK_MODULES([GNUTLS], [gnutls >= 3.7])
PKG_CHECK_MODULES([COROSYNC], [libcpg >= 3.1 libquorum >= 3.1])
PKG_CHECK_MODULES([ARCHIVE], [libarchive >= 3.6])
PKG_CHECK_MODULES([YAML], [yaml-0.1 >= 0.2])
PKG_CHECK_MODULES([XML], [libxml-2.0 >= 2.9])
PKG_CHECK_MODULES([LWS], [libwebsockets >= 4.1 libssl])
PKG_CHECK_MODULES([RRD], [librrd >= 1.7])
PKG_CHECK_MODULES([CURL], [libcurl >= 7.74])
PKG_CHECK_MODULES([CRYPT], [libcrypt])
PKG_CHECK_MODULES([LOGIN], [pam libcrypt])
AC_ARG_WITH([web], [AS_HELP_STRING([--without-web], [no web console; builds without Node.js])], [], [with_web=yes])
AC_PATH_PROG([NPM], [npm])
AS_IF([test "x$with_web" != xno && test "x$NPM" = x],
	[AC_MSG_ERROR([npm not found; install it, or configure --without-web])])
AM_CONDITIONAL([HAVE_WEB], [test "x$with_web" != xno])
PKG_CHECK_MODULES([ISAL], [libisal >= 2.30])
AC_ARG_WITH([nbdkit], [AS_HELP_STRING([--without-nbdkit], [no plugin for nbdkit])], [], [with_nbdkit=check])
AS_IF([test "x$with_nbdkit" != xno],
	[PKG_CHECK_MODULES([NBDKIT], [nbdkit >= 1.32], [with_nbdkit=yes],
		[AS_IF([test "x$with_nbdkit" = xyes], [AC_MSG_ERROR([nbdkit not found (nbdkit-plugin-dev)])])
		with_nbdkit=no])])
AM_CONDITIONAL([HAVE_NBDKIT], [test "x$with_nbdkit" = xyes])
AC_SUBST([NBDKIT_PLUGINDIR], ['$(libdir)/nbdkit/plugins'])
AC_CHECK_HEADER([libaio.h], [], [AC_MSG_ERROR([libaio.h not found (libaio-dev)])])
AC_CHECK_LIB([aio], [io_setup], [AIO_LIBS=-laio], [AC_MSG_ERROR([libaio not found])])
AC_SUBST([AIO_LIBS])
AS_IF([test "x$with_systemd" != xno],
	[PKG_CHECK_MODULES([SYSTEMD], [libsystemd],
		[AC_DEFINE([HAVE_SYSTEMD], [1], [libsystemd is there])],
		[AS_IF([test "x$with_systemd" = xyes], [AC_MSG_ERROR([libsystemd not found])])])])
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
  sanitizers   ${enable_sanitizers:-no}
  systemd      ${with_systemd}
  nbdkit       ${with_nbdkit}
  web console  ${with_web}
  unit tests   $have_check
"])
