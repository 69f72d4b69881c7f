# Shared by scripts/up and scripts/demo, after env.sh.
# shellcheck shell=bash

# example_repository DIRECTORY HUB_URL CA_FILE TOKEN makes a working copy of manifests/examples/fleet, without a commit,
# from which the user ann can push to the remote "hub".
example_repository() {
	local work=$1
	unset GIT_SSL_CAINFO # would win over the repository's own setting
	mkdir -p "$work"
	cp -r "$ROOT/manifests/examples/fleet/." "$work"
	git -C "$work" init -q -b main
	git -C "$work" config user.name ann
	git -C "$work" config user.email ann@example.com
	git -C "$work" config http.sslCAInfo "$3"
	# The user's own signing key, hooks, proxy and password store are not meant for this repository.
	git -C "$work" config commit.gpgSign false
	git -C "$work" config core.hooksPath .git/hooks
	git -C "$work" config http.proxy ''
	git -C "$work" config credential.helper ''
	git -C "$work" remote add hub "https://ann:$4@${2#https://}/git/fleet"
	# Real shops have their names in sites/; the simulated ones share one.
	sed -i 's/^groups:$/&\n  simulated:\n    sites: simulated=yes\n    variables:\n      shopName: a simulated shop/' "$work/fleet.yaml"
}
