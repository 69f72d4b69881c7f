# Shared by the scripts of this folder: `. scripts/env.sh`. Sets variables and functions, starts nothing.
# shellcheck shell=bash
# shellcheck disable=SC2034 # the variables are for the scripts that read this file

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)

# One set of flags for every command, because -trimpath and the tags each make a build cache of their own.
# No VCS stamp from go itself: it fails in a clone that belongs to another user, and scripts/build stamps versions.
GO_TAGS=providerless,osusergo,netgo
GO_FLAGS=(-tags "$GO_TAGS" -trimpath -buildvcs=false)

# The Go that this machine has is used as it is, and asks nobody for another, if it is the one of go.mod or newer. An older one, from 1.21 on, fetches
# that one through the module proxy and keeps it among its modules.
GO_WANTED=$(awk '$1 == "go" || $1 == "toolchain" { v = $2 } END { sub(/^go/, "", v); print v }' "$ROOT/go.mod")
go_env() { (cd / && GOTOOLCHAIN=local exec go env "$1") 2>/dev/null || true; } # outside of any module
HOST_ARCH=$(go_env GOHOSTARCH)
GO_HERE=$(go_env GOVERSION) # "go1.27.5"
GO_HERE=${GO_HERE##*go}
GOARCH=${GOARCH:-$HOST_ARCH}

# The flags are also in the environment, so that host tools, linters, the builds which tests start and those of earlier
# releases share one cache.
GOFLAGS=$(go_env GOFLAGS)
default_flag() { [[ $GOFLAGS == *"${1%%=*}"* ]] || GOFLAGS="${GOFLAGS:+$GOFLAGS }${2:-$1}"; }
default_flag "-tags=$GO_TAGS"
default_flag -trimpath
default_flag -buildvcs=false
# Every binary is linked without debugging information, so the compiler need not write any.
default_flag -gcflags=all=-dwarf=false
# The compiler, the linker and vet collect garbage less often, up to a soft limit for each process. Exported variables
# would also reach tests and the product. -toolexec is not part of the cache key.
default_flag -toolexec "'-toolexec=env GOGC=400 GOMEMLIMIT=2GiB'"
export GOFLAGS

# go_from VERSION: the Go of this machine is at least that.
go_from() { printf '%s\n' "$1" "$GO_HERE" | sort -VC; }

export GOTOOLCHAIN=local
go_from "$GO_WANTED" || GOTOOLCHAIN=go$GO_WANTED

# keep_out makes Go leave out/ alone: what is generated there is no part of this module.
keep_out() {
	mkdir -p "$ROOT/out"
	[ -f "$ROOT/out/go.mod" ] || echo 'module out' >"$ROOT/out/go.mod"
}

# step prints what happens next with the time since the script began, on stderr so that results can be piped.
step() { printf '[%4d s] %s\n' "$SECONDS" "$*" >&2; }

# patiently WHAT COMMAND... runs a command that says nothing for minutes, and tells every half minute that it goes on.
patiently() {
	local what=$1 teller code=0
	shift
	# It ends with this script, however that ends, and leaves neither a sleep nor a lock behind.
	(
		trap 'kill $pause 2>/dev/null; exit' TERM
		pause=
		while true; do
			sleep 30 >/dev/null 2>&1 &
			pause=$!
			wait $pause
			kill -0 $$ 2>/dev/null || exit
			step "$what: goes on"
		done
	) 9>&- &
	teller=$!
	"$@" || code=$?
	kill "$teller"
	wait "$teller" || true
	return $code
}

# die says what went wrong and, with a second argument, what to do about it.
die() {
	printf 'Error: %s\n' "$1" >&2
	[ $# -lt 2 ] || printf 'Try:   %s\n' "$2" >&2
	exit 1
}

# try COMMAND... lets the rest run when it fails, so that one run shows all; verdict [REMEDY], at the end, says what failed. The shell does not
# stop by itself inside of a function that is tried: join its steps with &&, or return.
FAILED=()
try() { "$@" || FAILED+=("$*"); }
verdict() { [ ${#FAILED[@]} = 0 ] || die "failed: $(printf '%s; ' "${FAILED[@]}")" "$@"; }

# need NAME GROUP: the program NAME must be there; GROUP of scripts/deps installs it, except for Go.
need() {
	local try="install Go $GO_WANTED from https://go.dev/dl/, or any Go from 1.21 on, which then fetches $GO_WANTED by itself"
	if [ "$1" != go ]; then
		command -v "$1" >/dev/null || die "$1 is not installed" "scripts/deps $2"
	elif [ -z "$GO_HERE" ]; then
		die "Go is not installed, or not in PATH ($PATH)" "$try"
	elif ! go_from 1.21; then
		die "this builds with Go $GO_WANTED, and Go $GO_HERE is too old to fetch that" "$try"
	fi
}

# why_no_nodes prints why this machine cannot build and run real nodes, or nothing if it can. It compiles nothing.
why_no_nodes() {
	if [ "$(uname -s)" != Linux ]; then
		echo "they need Linux"
	elif ! command -v apt-get >/dev/null; then
		echo "their build needs Debian or Ubuntu"
	elif [ "$(id -u)" != 0 ]; then
		echo "they need root (use sudo)"
	elif ! unshare --mount --net --pid --fork --mount-proc true 2>/dev/null; then
		echo "root may not create namespaces and mounts, which takes CAP_SYS_ADMIN (use a VM or a privileged container)"
	elif ! grep -q ' 4294967295$' /proc/self/uid_map 2>/dev/null && [ -e /proc/self/uid_map ]; then
		echo "root is confined to a user namespace (use a VM or a privileged container of the real root)"
	elif ! ((0x$(awk '$1 == "CapEff:" { print $2 }' /proc/self/status) >> 12 & 1)); then
		echo "root lacks CAP_NET_ADMIN (use a VM or a privileged container)"
	elif ! grep -qE ' cgroup2? rw' /proc/self/mounts; then
		echo "no cgroup file system is writable (use a VM or a privileged container)"
	fi
}

# module_version FILE MODULE prints the version that go.mod FILE requires of MODULE.
module_version() { awk -v m="$2" '$1 == m && $2 ~ /^v/ { print $2; exit } $1 == "require" && $2 == m { print $3; exit }' "$1"; }

# triplet ARCH prints the name that Debian's compilers and library folders have for it.
triplet() {
	case $1 in
	amd64) echo x86_64-linux-gnu ;;
	arm64) echo aarch64-linux-gnu ;;
	*) die "no build for architecture $1" "use GOARCH=amd64 or GOARCH=arm64" ;;
	esac
}

# The packages of the main module whose tests run real nodes, the longest first.
E2E_PACKAGES=(./tests/fleet ./tests/site ./tests/e2e)

# test_packages unit|built lists the other packages. "built" are those whose tests need what scripts/build makes, or
# drive the installer, the demo or the lab.
test_packages() {
	local invert=-v
	[ "$1" = unit ] || invert=
	go list -e "${GO_FLAGS[@]}" ./... | sed 's|^github.com/atollhq/atoll|.|' | grep -vxFf <(printf '%s\n' "${E2E_PACKAGES[@]}") |
		grep -E $invert '^\./(pkg/runtime/bundle|pkg/images(/preload|/registries)?|tests/(install|images|demo|lab(/.*)?))$'
}

# link_test DIRECTORY FILE links the tests of a package, which may be in a module of its own.
link_test() { CGO_ENABLED=0 go test -C "$ROOT/$1" "${GO_FLAGS[@]}" -vet=off -ldflags '-s -w' -c -o "$2" .; }

# size_of FILE prints its size in MiB with one decimal.
size_of() { awk -v b="$(wc -c <"$1")" 'BEGIN { printf "%.1f MiB", b / 1048576 }'; }

# host_go is go for tools that run during a build for another architecture.
host_go() { env GOARCH= CGO_ENABLED=0 go "$@"; }

# long_build WHAT [NAME=VALUE...] -- ARGUMENT... is go build without cgo, and shows the packages done and the time left.
# The last argument is the package. The variables apply to that build alone, because the reporter runs on this machine.
long_build() {
	local what=$1 variables=(CGO_ENABLED=0)
	shift
	while [ "$1" != -- ]; do variables+=("$1") && shift; done
	GOOS='' patiently "$what" host_go build -C "$ROOT" "${GO_FLAGS[@]}" -o out/bin/progress ./scripts/progress || return
	env "${variables[@]}" "$ROOT/out/bin/progress" -what "$what" -elapsed "${SECONDS}s" -- "${GO_FLAGS[@]}" "${@:2}"
}

# one_at_a_time NAME waits until no other run of a script holds NAME, and holds it until this script ends.
one_at_a_time() {
	mkdir -p "$ROOT/out"
	exec 9>"$ROOT/out/$1.lock"
	flock -n 9 || { step "waiting for another build of $1"; flock 9; }
}
