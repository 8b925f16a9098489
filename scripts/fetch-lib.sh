# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# Sourced by the scripts that unpack Debian packages of other releases for the tests.
CACHE=${LUNETTE_CACHE:-${XDG_CACHE_HOME:-${HOME:-/root}/.cache}/lunette}

private_apt()
{
	apt-get -qq -y -o Debug::NoLocking=true -o APT::Sandbox::User=root \
		-o "Dir::Etc::SourceList=$WORK/sources.list" -o Dir::Etc::SourceParts=- \
		-o "Dir::State::Lists=$WORK/lists" -o "Dir::Cache=$WORK/cache" "$@"
}

use_suites()
{
	local mirror suite

	# shellcheck disable=SC2016  # a field name for apt
	mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Codename: bookworm' 'Label: Debian' | sed -n 1p)
	[ -n "$mirror" ] || { echo "SKIP: this host does not use Debian 12's archive"; exit 77; }
	for suite; do
		echo "deb $mirror $suite main"
	done >"$WORK/sources.list"
	mkdir -p "$WORK"/{lists/partial,cache/archives/partial}
	private_apt update
}

# cached NAME: unless $CACHE/NAME exists, creates it from what the caller's unpack() puts into $WORK/root.
cached()
{
	[ ! -d "$CACHE/$1" ] || return 0
	mkdir -p "$CACHE"
	WORK=$(mktemp -d "$CACHE/work.XXXXXX")
	trap 'rm -rf "$WORK"' EXIT
	unpack >&2
	mv -T "$WORK/root" "$CACHE/$1" || [ -d "$CACHE/$1" ]
}
