# SPDX-License-Identifier: Apache-2.0
# Sourced by common.sh in a checkout: builds the programs, and the tools that tests and releases need.

# fresh NAME: succeeds if build/NAME exists and no source file is newer.
fresh() {
	[ -x "$home/build/$1" ] || return 1
	[ -z "$(find "$home" \( -path "$home/.git" -o -path "$home/build" -o -name testdata \) -prune \
		-o \( -name '*.go' -o -name '*.s' -o -path '*/console/assets/*' -o -name zh.txt -o -name go.mod -o -name go.sum \) -newer "$home/build/$1" -print | head -n 1)" ]
}

# go_caches moves Go's caches to build/ if there is no writable home directory.
go_caches() {
	if [ -z "${HOME:-}" ] || ! [ -d "$HOME" ] || ! [ -w "$HOME" ]; then
		export GOCACHE="${GOCACHE:-$home/build/.gocache}" GOPATH="${GOPATH:-$home/build/.gopath}"
		export GOFLAGS="${GOFLAGS:-} -modcacherw"
	fi
}

# release_flags makes go compile as for a release. The launchers, the tests and the packages all call it, so that they
# share Go's build cache, also between checkouts. Any other setting compiles all dependencies again. A release has no
# debug information, and omitting it saves compile time; stack traces and profiles do not need it.
release_flags() {
	GOFLAGS=$(go env GOFLAGS)
	for flag in -trimpath -gcflags=all=-dwarf=false; do
		case " $GOFLAGS " in *" $flag "*) ;; *) GOFLAGS="$GOFLAGS $flag" ;; esac
	done
	export CGO_ENABLED=0 GOFLAGS
}

have_go() {
	command -v go >/dev/null 2>&1 ||
		die "The Go toolchain is needed to build $home: install Go 1.27 or newer and put go on the PATH, or use a release, which includes the binaries."
}

# commit prints the git commit of the sources, with "-dirty" if they have changes, or nothing without git. ROCKETD_COMMIT
# overrides it, for sources without history. Trusting another user's checkout is safe, because its code is run next anyway.
commit() {
	if [ -n "${ROCKETD_COMMIT:-}" ]; then
		echo "$ROCKETD_COMMIT"
	elif [ -e "$home/.git" ]; then # otherwise git would report the commit of an enclosing repository
		git -c safe.directory='*' -C "$home" describe --always --dirty --abbrev=12 --exclude='*' 2>/dev/null
	fi
}

# build_program NAME FILE [LINKER OPTIONS [BUILD OPTION]]: builds a program and embeds the commit. -buildvcs would do
# that too, but it fails if git does not trust the owner of the directory.
build_program() {
	(cd "$home" && go build ${4:+"$4"} -buildvcs=false -ldflags "-w ${3:-} -X rocketd/internal/base/version.commit=$(commit)" -o "$2" "./cmd/$1") >&2
}

# first_build NAME FILE: build_program with progress output, because the first build takes minutes. It counts the package
# names that go build -v prints.
first_build() {
	echo "Building $1. The first time, this takes one to three minutes." >&2
	packages=$(cd "$home" && go list -deps "./cmd/$1" | wc -l) || return 1
	{
		build_program "$1" "$2" "" -v 2>&1
		echo "exit status of the build: $?"
	} | awk -v name="$1" -v all="$((packages))" '
		/^exit status of the build: / { status = $NF; next }
		/^[^ :#]+$/ { if (++built % 50 == 0) print "Building " name ": " built " of " all " packages"; fflush(); next }
		{ print; fflush() }
		END { exit status }' >&2
}

# compile NAME: builds to a temporary file and renames it, so that a partly written binary is never run. The binary's
# modification time is the start of the build, so that a source file saved during the build triggers a rebuild.
compile() {
	part=$home/build/.$1.$$
	: >"$part.began"
	build=build_program
	[ -e "$home/build/$1" ] || build=first_build
	if $build "$1" "$part" 9>&- && touch -r "$part.began" "$part" && mv -f "$part" "$home/build/$1"; then
		rm -f "$part.began"
		return 0
	fi
	rm -f "$part" "$part.began"
	return 1
}

# up_to_date NAME: builds build/NAME if it is missing or older than the sources. The lock only avoids duplicate concurrent
# builds, so flock is optional.
up_to_date() {
	fresh "$1" && return 0
	have_go
	go_caches
	mkdir -p "$home/build" || die "Cannot create $home/build."
	(
		if command -v flock >/dev/null 2>&1; then flock 9; fi
		release_flags
		fresh "$1" || compile "$1"
	) 9>"$home/build/.lock" || die "Building $1 in $home failed."
}

# tool PACKAGE VERSION: prints the path of a third-party Go tool. It is built from source once, which takes minutes, and
# cached in a directory that all checkouts share. Its dependencies stay out of go.mod.
tool() {
	tools=$home/build/tools/$2
	[ -z "${HOME:-}" ] || ! [ -w "$HOME" ] || tools=$HOME/.cache/rocketd/tools/$2
	installed=$tools/$(basename "${1%/v[0-9]}") # go install omits the /vN suffix from the binary's name
	[ -x "$installed" ] || GOBIN=$tools go install -trimpath "$1@$2" >&2 || return 1
	echo "$installed"
}

# version prints the version number of the next release.
version() {
	sed -n 's/^const Number = "\(.*\)"$/\1/p' "$home/internal/base/version/version.go"
}
