# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# Debian's cloud kernel for test guests: sourced by what builds their images, after lacking() is defined.
# Everything that's fetched is kept in $OUT.
# shellcheck disable=SC2154  # OUT: of those who source this
PATH=$PATH:/sbin:/usr/sbin
KERNEL_FLAVOR=cloud-amd64

kernel_package()
{
	apt-cache depends "linux-image-$KERNEL_FLAVOR" 2>/dev/null |
		awk '$1 == "Depends:" && $2 ~ /^linux-image-/ { print $2; exit }' || true
}

kernel_deb()
{
	find "$OUT" -maxdepth 1 -name "linux-image-*-${KERNEL_FLAVOR}_*.deb" | sort -V | tail -n 1
}

# Sets DEB.  It is kept: a new kernel in the archive doesn't make an old image wrong.
fetch_kernel()
{
	local package

	DEB=$(kernel_deb)
	[ -z "$DEB" ] || return 0
	package=$(kernel_package)
	if [ -z "$package" ] && [ "$(id -u)" = 0 ]; then
		apt-get -qq -o Acquire::Retries=3 update || true
		package=$(kernel_package)
	fi
	[ -n "$package" ] || lacking "apt knows no linux-image-$KERNEL_FLAVOR (apt-get update?)"
	(cd "$OUT" && apt-get -qq -o APT::Sandbox::User=root -o Acquire::Retries=3 download "$package" \
		>download.log 2>&1) || lacking "download of $package failed: $(tail -n 1 "$OUT/download.log")"
	DEB=$(kernel_deb)
}

# add_modules ROOT TO MODULE...: of the kernel that is unpacked in ROOT.  modules.dep names a module's
# needs, nearest first; the file names get the order of loading.
add_modules()
{
	local root=$1 to=$2 version m line path name n=100

	shift 2
	[ -e "$root/lib" ] || ln -s usr/lib "$root/lib"
	version=$(basename "$(find "$root/lib/modules" -mindepth 1 -maxdepth 1)")
	depmod -b "$root" "$version"
	mkdir -p "$to"
	for m; do
		! grep -q "/$m\.ko$" "$root/lib/modules/$version/modules.builtin" || continue
		line=$(grep -E "/$m\.ko(\.xz)?:" "$root/lib/modules/$version/modules.dep") ||
			{ echo "kernel $version has no module $m" >&2; exit 1; }
		for path in $(tac -s ' ' <<<"${line/:/}" | tr '\n' ' '); do
			name=$(basename "$path" .xz)
			compgen -G "$to/*-$name" >/dev/null && continue
			n=$((n + 1))
			xz -dcf "$root/lib/modules/$version/$path" >"$to/$n-$name"
		done
	done
}

# add_libraries ROOT PROGRAM...: copies what the programs load.  A guest has no ld.so.cache, so the libraries from
# outside the loader's default directories go to /lib.
add_libraries()
{
	local root=$1 library place

	shift
	{ ldd "$@" 2>/dev/null || true; } | grep -oP '/\S+(?= \(0x)' | sort -u | while read -r library; do
		place=$root$library
		[[ $library = /lib* || $library = /usr/lib* ]] || place=$root/lib/$(basename "$library")
		[ -e "$place" ] || install -D "$library" "$place"
	done
}
