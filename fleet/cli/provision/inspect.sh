#!/bin/sh
# Prints what is installed on this machine, as KEY=VALUE lines, and changes nothing. $hub_url is set above this line.
# Secrets pass only through shell builtins and pipes, never through the arguments of a process.
PATH=$PATH:/usr/local/bin:/usr/sbin:/sbin
have() { command -v "$1" >/dev/null 2>&1; }
fact() { printf '%s=%s\n' "$1" "$2"; }

saved_args="" saved_env_file=/dev/null saved_bin_dir=/usr/local/bin
# shellcheck source=/dev/null
[ ! -r /etc/atoll/install.conf ] || . /etc/atoll/install.conf
PATH=$saved_bin_dir:$PATH

# setting NAME VARIABLE prints a setting of the service: from its flags, its configuration or its environment.
setting() {
    {
        cat /etc/default/atoll /etc/default/atoll-agent "$saved_env_file" | sed -n "s/^$2=//p"
        cat /etc/atoll/config.yaml /etc/atoll/config.yaml.d/*.yaml | sed -n "s/^$1: *//p"
        printf '%s\n' "$saved_args" | sed 's/^-d$/--data-dir/; s/^-d=/--data-dir=/; s/^-\([a-z][a-z]\)/--\1/' |
            sed -n "s/^--$1=//p; /^--$1\$/{n;p;}"
    } 2>/dev/null | tail -n 1 | sed 's/ #.*//' | tr -d "\"'\r"
}

data=$(setting data-dir ATOLL_DATA_DIR)
data=${data:-/var/lib/atoll}
identity() { tr ',' '\n' 2>/dev/null <"$data/server/hub/identity.json" | sed -n "s/.*\"$1\": *\"\([^\"]*\)\".*/\1/p" | head -n 1; }

# A member prints a token that is still valid, also if the one that it was installed with has expired.
if [ -e "$data/server/tls/server-ca.crt" ] || [ -e "$data/server/db" ]; then
    fact member server
    fact token "$(atoll token site --data-dir "$data" 2>/dev/null </dev/null)"
    fact agent-token "$(atoll token agent --data-dir "$data" 2>/dev/null </dev/null)"
elif [ -e "$data/agent/tls/kubelet-client.pem" ]; then
    fact member agent
fi
fact token "$(setting token ATOLL_TOKEN)"
fact token "$(head -n 1 "$(setting token-file ATOLL_TOKEN_FILE)" 2>/dev/null)"

# Of several values for one key, the first that is not empty counts.
fact site "$(identity site)"
fact site "$(setting hub-site ATOLL_HUB_SITE)"
fact hub "$(setting hub ATOLL_HUB)"
fact node "$(setting node-name ATOLL_NODE_NAME)"
fact node "$(uname -n)"
fact system "$(uname -s) $(uname -m)"

if [ -S /run/k3s/containerd/containerd.sock ]; then
    fact obstacle k3s
elif [ -e /etc/atoll/encrypted-data-dir ] && ! grep -q '\.vault/host/etc/atoll ' /proc/self/mountinfo; then
    fact obstacle locked
elif [ ! -e /etc/atoll/install.conf ] && [ -e /usr/bin/atoll ]; then
    fact obstacle package
elif [ ! -d /run/systemd/system ] && ! have openrc-run; then
    fact obstacle init
elif have curl; then
    # Only the route is tested. The installer checks the hub's certificate.
    curl -sk --max-time 20 -o /dev/null "${hub_url:-}/ca.crt" </dev/null || fact obstacle uplink
elif ! have wget; then
    fact obstacle downloader
fi
fact end yes
