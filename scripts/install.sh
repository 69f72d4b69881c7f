#!/bin/sh
# Installs a node or a hub of atoll as a service on this machine, or upgrades it in place.
#
# Usage: curl -sfL https://HUB/install.sh | sudo INSTALL_ATOLL_URL=https://HUB sh -
#   { echo export ATOLL_TOKEN=...; curl -sfL https://HUB/install.sh; } | sudo sh -s - agent     (sudo would log a token among its arguments)
#   curl -sfL https://HUB/install.sh | sh -s - server --tls-san shop.example                    (with flags)
#   sudo INSTALL_ATOLL_LOCAL_FILE=./atoll-linux-amd64 sh install.sh hub --url https://hub.example   (a hub)
#
# Run it again to upgrade; for a hub, with the argument hub. Earlier settings stay unless you give them again, and an
# empty value removes one. Nothing is replaced until the new binary is downloaded, verified and has printed its version.
#
#   ATOLL_*, CONTAINERD_*, *_proxy  saved in the service's environment, readable by root only; ATOLL_URL makes the node an agent
#   ATOLL_DISK_ENCRYPTION           tpm or peers: encrypt a new node before any token is written; needs ATOLL_DISK_RECIPIENT
#   INSTALL_ATOLL_URL               HTTP or HTTPS directory that holds atoll-linux-ARCH and sha256sum-ARCH.txt
#   INSTALL_ATOLL_VERSION           subdirectory of INSTALL_ATOLL_URL to download from; not saved
#   INSTALL_ATOLL_LOCAL_FILE        install this file and download nothing; verified if sha256sum-ARCH.txt is next to it
#   INSTALL_ATOLL_SKIP_DOWNLOAD     true: use the binary that is already in INSTALL_ATOLL_BIN_DIR
#   INSTALL_ATOLL_EXEC              command (server, agent or hub) and flags of the service; the script's arguments are appended
#   INSTALL_ATOLL_SKIP_START        true: enable the service, but do not start it
#   INSTALL_ATOLL_SKIP_ENABLE       true: neither enable nor start the service
#   INSTALL_ATOLL_FORCE_RESTART     true: restart the service even if nothing changed
#   INSTALL_ATOLL_BIN_DIR           directory for the binary and the scripts (default /usr/local/bin)
#   INSTALL_ATOLL_SYSTEMD_DIR       directory for the systemd unit (default /etc/systemd/system)
#   INSTALL_ATOLL_NAME              name the service atoll-NAME (default atoll, atoll-agent or atoll-hub)
#   INSTALL_ATOLL_TYPE              systemd service type (default notify for a server, otherwise exec)
#   INSTALL_ATOLL_SYMLINK           links for kubectl and ctr: skip or force (default: only where the command is missing)
#   INSTALL_ATOLL_WAIT              seconds to wait for the service to start (default 120)
#   INSTALL_ATOLL_ROOT              install under this directory, for OS images; the service is enabled, not started
set -eu
PATH=$PATH:/usr/sbin:/sbin

default_url=""   # whoever serves this script may fill this in,
default_ca=""    # and the authority of its own certificate, PEM, where machines do not know it
known="URL VERSION LOCAL_FILE SKIP_DOWNLOAD EXEC SKIP_START SKIP_ENABLE FORCE_RESTART BIN_DIR SYSTEMD_DIR NAME TYPE SYMLINK WAIT ROOT"
newline='
'

say()   { printf '[atoll] %s\n' "$*" >&2; }
# fatal CAUSE REMEDY
fatal() { printf 'Error: %s\nTry:   %s\n' "$1" "$2" >&2; exit 1; }
yes()   { case ${1:-} in true | yes | 1) true ;; *) false ;; esac; }
have()  { command -v "$1" >/dev/null 2>&1; }

# quote prints its argument for a shell to read.
quote() { printf "'%s'" "$(printf '%s' "$1" | sed "s/'/'\\\\''/g")"; }

# why_io MESSAGE turns a write error into a remedy.
why_io() {
    case $1 in
    *[Rr]ead-only*) echo "the file system is read-only: make it writable, or choose another directory with INSTALL_ATOLL_BIN_DIR or INSTALL_ATOLL_SYSTEMD_DIR" ;;
    *[Nn]o\ space*) echo "the disk is full: free some space (the binary needs about 300 MiB while it is installed), then run this again" ;;
    *) echo "make the directory writable for root, then run this again" ;;
    esac
}

# write_file PATH MODE replaces PATH by stdin at once, if that changes anything.
write_file() {
    wf_tmp=$(dirname "$1")/.$(basename "$1").new
    wf_err=$( (umask 077 && cat >"$wf_tmp" && chmod "$2" "$wf_tmp") 2>&1) || {
        rm -f "$wf_tmp"
        fatal "write $1: $wf_err" "$(why_io "$wf_err")"
    }
    if [ -f "$1" ] && [ "$(cat "$1" && echo .)" = "$(cat "$wf_tmp" && echo .)" ]; then
        chmod "$2" "$1"
        rm -f "$wf_tmp"
        return 0
    fi
    mark_pending
    sync "$wf_tmp" 2>/dev/null || sync
    mv -f "$wf_tmp" "$1"
}

# flush makes the installation survive a power cut. A plain sync would also wait for volumes whose writes are blocked.
flush() {
    for fl_dir in "$root/etc" "$etc" "$root$bin_dir" "$root$systemd_dir"; do
        [ ! -d "$fl_dir" ] || sync -f "$fl_dir" 2>/dev/null || sync
    done
}

# mark_pending notes that the running service is older than what is installed; a cut of power does not lose the note.
mark_pending() {
    [ -e "$pending" ] || : >"$pending"
}

# ---------------------------------------------------------------------------------------------------------- settings

check_variables() {
    for cv_name in $(env | sed -n 's/^INSTALL_ATOLL_\([A-Za-z0-9_]*\)=.*/\1/p'); do
        case " $known " in
        *" $cv_name "*) ;;
        *) fatal "unknown variable INSTALL_ATOLL_$cv_name" "use one of: $known (each with INSTALL_ATOLL_ before it)" ;;
        esac
    done
}

# read_settings ARGS...: those given now win over those saved by the run before.
read_settings() {
    root=${INSTALL_ATOLL_ROOT:-}
    root=${root%/}
    # A hub has its own settings and its own copy of the binary, so that upgrading or uninstalling a node on the same
    # machine leaves the hub alone.
    binary=atoll
    case $(printf '%s' "${INSTALL_ATOLL_EXEC:-${1:-}}" | awk '{ print $1; exit }') in hub) binary=atoll-hub ;; esac
    etc=$root/etc/$binary
    conf=$etc/install.conf
    pending=$etc/install.pending
    saved_args="" saved_role="" saved_name="" saved_type="" saved_bin_dir="" saved_systemd_dir="" saved_symlink="" saved_url=""
    saved_skip_enable="" saved_service="" saved_env_file="" saved_source_sha="" saved_binary_sha=""
    if [ -r "$conf" ]; then
        # shellcheck source=/dev/null
        . "$conf"
        say "found an earlier installation; its settings stay unless given anew"
    fi
    url=${INSTALL_ATOLL_URL:-${saved_url:-$default_url}}
    bin_dir=${INSTALL_ATOLL_BIN_DIR:-${saved_bin_dir:-/usr/local/bin}}
    systemd_dir=${INSTALL_ATOLL_SYSTEMD_DIR:-${saved_systemd_dir:-/etc/systemd/system}}
    symlink=${INSTALL_ATOLL_SYMLINK-$saved_symlink}
    name=${INSTALL_ATOLL_NAME-$saved_name}
    type=${INSTALL_ATOLL_TYPE-$saved_type}
    skip_enable=${INSTALL_ATOLL_SKIP_ENABLE-$saved_skip_enable}
    case $name in *[!A-Za-z0-9_.-]*) fatal "INSTALL_ATOLL_NAME is '$name'" "use letters, digits, dot, dash and underscore only" ;; esac
    read_args "$@"
    read_role
    service=atoll
    [ "$role" = server ] || service=atoll-$role
    [ -z "$name" ] || service=atoll-$name
    # A server tells when it is ready. An agent may wait for its server for hours, which is no failure to start.
    if [ -z "$type" ] && [ "$role" = server ]; then type=notify; fi
    type=${type:-exec}
}

# secret_variable FLAG prints the variable that says the same as a flag that holds a password; nothing for any other flag.
secret_variable() {
    case $1 in
    --token | -token | -t) echo ATOLL_TOKEN ;;
    --agent-token | -agent-token) echo ATOLL_AGENT_TOKEN ;;
    --hub-token | -hub-token) echo ATOLL_HUB_TOKEN ;;
    --hub-proxy | -hub-proxy) echo ATOLL_HUB_PROXY ;;
    --datastore-endpoint | -datastore-endpoint) echo ATOLL_DATASTORE_ENDPOINT ;;
    --datastore | -datastore) echo ATOLL_HUB_DATASTORE ;;
    esac
}

# read_args ARGS...: sets args, one per line. Secrets go into the environment: the unit and the command line of a process are public.
read_args() {
    args_given=no
    args=$saved_args
    if [ $# -gt 0 ] || [ -n "${INSTALL_ATOLL_EXEC+given}" ]; then
        args_given=yes
        args=$(printf '%s\n' "${INSTALL_ATOLL_EXEC:-}" | xargs -n1 printf '%s\n' 2>/dev/null) ||
            fatal "INSTALL_ATOLL_EXEC has an open quote: $INSTALL_ATOLL_EXEC" "close it"
        for ra_arg in "$@"; do
            case $ra_arg in *"$newline"*) fatal "an argument contains a line break" "put this setting into /etc/atoll/config.yaml" ;; esac
            args=$args${args:+$newline}$ra_arg
        done
    fi
    # A hub is always named, so the word alone means "upgrade", not "drop the saved flags".
    [ "$args" != hub ] || args=${saved_args:-hub}
    ra_kept="" ra_next=""
    while IFS= read -r ra_arg; do
        if [ -n "$ra_next" ]; then
            export "$ra_next=$ra_arg"
            ra_next=""
            continue
        fi
        ra_secret=$(secret_variable "${ra_arg%%=*}")
        case $ra_secret:$ra_arg in
        :*) ra_kept=$ra_kept${ra_kept:+$newline}$ra_arg ;;
        *:*=*) export "$ra_secret=${ra_arg#*=}" ;;
        *) ra_next=$ra_secret ;;
        esac
    done <<EOF
$args
EOF
    args=$ra_kept
}

# read_role settles whether this node is a server or an agent, and puts the command in front of the flags.
read_role() {
    rr_first=${args%%"$newline"*}
    case $rr_first in
    server | agent)
        role=$rr_first
        if [ "$args_given" = no ] && [ "$role" = server ] && [ -n "${ATOLL_URL:-}" ] && [ -z "$(old_env ATOLL_URL)" ]; then
            fatal "this node is a server, and ATOLL_URL would make it an agent" \
                "run $bin_dir/atoll-uninstall.sh first, or say INSTALL_ATOLL_EXEC=server to keep it a server that joins another"
        fi
        ;;
    hub) role=hub ;;
    "" | -*)
        role=server
        if [ -n "$saved_role" ]; then
            role=$saved_role
        elif [ -n "${ATOLL_URL:-}" ]; then
            role=agent
        fi
        args=$role${args:+$newline$args}
        ;;
    *) fatal "'$rr_first' is not something to run as a service" "begin with server or agent, with hub, or with a flag" ;;
    esac
}

# old_env NAME prints the line of the saved environment that sets NAME.
old_env() {
    [ -z "$saved_env_file" ] || [ ! -r "$root$saved_env_file" ] || sed -n "/^$1=/p" "$root$saved_env_file"
}

# environment prints the service's environment: the earlier one, changed by what is set now.
environment() {
    if [ -n "$saved_env_file" ] && [ -r "$root$saved_env_file" ]; then
        while IFS= read -r en_line; do
            en_name=${en_line%%=*}
            case $en_name in
            "" | *[!A-Za-z0-9_]* | [0-9]*) printf '%s\n' "$en_line" ;;
            *) is_saved "$en_name" && eval "[ -n \"\${$en_name+set}\" ]" || printf '%s\n' "$en_line" ;;
            esac
        done <"$root$saved_env_file"
    fi
    for en_name in $(env | sed -n 's/^\([A-Za-z_][A-Za-z0-9_]*\)=.*/\1/p' | sort -u); do
        is_saved "$en_name" || continue
        en_value=""
        eval "en_value=\${$en_name:-}"
        case $en_value in
        "") ;;
        *"$newline"*) fatal "the variable $en_name contains a line break" "put this setting into /etc/atoll/config.yaml" ;;
        *) printf '%s="%s"\n' "$en_name" "$(printf '%s' "$en_value" | sed 's/[\\"$`]/\\&/g')" ;;
        esac
    done
}

is_saved() {
    case $1 in
    ATOLL_?* | CONTAINERD_?* | http_proxy | https_proxy | no_proxy | all_proxy | HTTP_PROXY | HTTPS_PROXY | NO_PROXY | ALL_PROXY) true ;;
    *) false ;;
    esac
}

# check_environment sets env_text, and sees to it that an agent can join.
check_environment() {
    env_text=$(environment) || exit 1
    ! is_locked || return 0
    case $role:$env_text$newline$args$(cat "$etc/config.yaml" "$etc"/config.yaml.d/*.yaml 2>/dev/null) in
    server:* | hub:* | *ATOLL_TOKEN* | *token*) ;;
    *) fatal "an agent needs the token of its server" "set ATOLL_TOKEN (on a server: sudo atoll token agent) and run this again" ;;
    esac
}

# encrypts tells whether this node is encrypted, or is about to be.
encrypts() {
    [ "$role" != hub ] || return 1
    [ ! -e "$etc/encrypted-data-dir" ] || return 0
    {
        printf '%s\n' "$env_text"
        printf '%s\n' "$args" | tr '\n' ' '
        echo
        sed 's/#.*//' "$etc/config.yaml" "$etc"/config.yaml.d/*.yaml 2>/dev/null || true
    } | grep -E "(^ATOLL_DISK_ENCRYPTION|^disk-encryption| --?disk-encryption)[=: ]" | grep -qivE "disk[-_]encryption[=:\"' ]+off"
}

# is_locked tells whether the settings of an earlier installation are encrypted and cannot be read now.
is_locked() {
    [ -z "$root" ] && [ -e "$etc/encrypted-data-dir" ] && ! grep -q '\.vault/host/etc/atoll ' /proc/self/mountinfo
}

save_settings() {
    {
        echo "# Written by the installer of atoll: what it did last, so that the next run keeps it."
        for ss_name in args role name bin_dir systemd_dir symlink url skip_enable service env_file source_sha binary_sha; do
            eval "ss_value=\$$ss_name"
            # shellcheck disable=SC2154 # set by the eval above
            printf 'saved_%s=%s\n' "$ss_name" "$(quote "$ss_value")"
        done
        printf 'saved_type=%s\n' "$(quote "${INSTALL_ATOLL_TYPE-$saved_type}")"
    } | write_file "$conf" 0600
}

# ----------------------------------------------------------------------------------------------------------- machine

check_machine() {
    case $(uname -s) in Linux) ;; *) fatal "atoll runs on Linux, this is $(uname -s)" "install it on a Linux machine" ;; esac
    case $(uname -m) in
    x86_64 | amd64) arch=amd64 elf=3e00 ;;
    aarch64 | arm64) arch=arm64 elf=b700 ;;
    *) fatal "this machine's processor is $(uname -m)" "use a 64-bit machine: x86_64 (amd64) or aarch64 (arm64)" ;;
    esac
    find_init
    for cm_tool in sed awk mktemp xargs od df; do
        have "$cm_tool" || fatal "the command $cm_tool is missing" "install it (Debian: coreutils, findutils, mawk; Alpine: busybox)"
    done
    check_folder "$etc"
    env_file=/etc/$binary/$service.env
    if [ "$init" = systemd ]; then
        env_file=$systemd_dir/$service.service.env
        ! encrypts || env_file=/etc/atoll/$service.service.env   # atoll reads it after unlocking
        check_folder "$root$systemd_dir"
    elif [ "$init" = openrc ]; then
        check_folder "$root/etc/init.d"
    fi
    if [ -z "${INSTALL_ATOLL_BIN_DIR:-}$saved_bin_dir" ] && [ -d "$root/opt/bin" ] && ! (probe "$root$bin_dir") >/dev/null 2>&1; then
        bin_dir=/opt/bin   # the habit of systems with a read-only /usr
    fi
    check_folder "$root$bin_dir"
    check_space "$root$bin_dir" 300
}

find_init() {
    if [ -d /run/systemd/system ] || { [ -n "$root" ] && have systemctl; }; then
        init=systemd
    elif have openrc-run || [ -x "$root/sbin/openrc-run" ]; then
        init=openrc
    elif yes "$skip_enable"; then
        init=none
    else
        fatal "neither systemd nor OpenRC runs this machine" \
            "set INSTALL_ATOLL_SKIP_ENABLE=true to install the binary alone, and let your own init system run '$bin_dir/$binary $role'"
    fi
}

probe() { mkdir -p "$1" && : >"$1/.atoll-probe" && rm -f "$1/.atoll-probe"; }

check_folder() {
    cf_err=$( (probe "$1") 2>&1) || fatal "cannot write to $1: $cf_err" "$(why_io "$cf_err")"
}

# check_space FOLDER MIB
check_space() {
    cs_free=$(df -Pk "$1" 2>/dev/null | awk 'NR == 2 { print int($4 / 1024) }')
    [ -z "$cs_free" ] || [ "$cs_free" -ge "$2" ] ||
        fatal "$1 has $cs_free MiB free, $2 are needed" "free some space there, or choose another directory with INSTALL_ATOLL_BIN_DIR"
}

# take_lock keeps a second installation out; the kernel lets go of it when this one ends, however it ends.
take_lock() {
    exec 9>"$etc/install.lock"
    ! have flock || flock -n 9 || fatal "another installation of atoll is running" "wait until it has ended"
}

# ---------------------------------------------------------------------------------------------------------- download

sha256() {
    if have sha256sum; then
        sha256sum "$1" | cut -d' ' -f1
    elif have busybox && busybox sha256sum "$1" >/dev/null 2>&1; then
        busybox sha256sum "$1" | cut -d' ' -f1
    else
        openssl dgst -sha256 -r "$1" | cut -d' ' -f1
    fi
}

# fetch_once URL FILE continues a partial FILE. $ca, if not empty, is a file with the authority of the server. Sets fetch_err; returns 2 when
# trying again is useless, 3 when FILE cannot be written.
fetch_once() {
    fo_rc=0
    if have curl; then
        fetch_err=$(curl -sSfL --connect-timeout 20 --speed-limit 500 --speed-time 60 ${ca:+--cacert "$ca"} -C - -w '\nstatus=%{http_code}\n' -o "$2" "$1" 2>&1) || fo_rc=$?
        fo_status=$(printf '%s\n' "$fetch_err" | sed -n 's/^status=//p')
        fetch_err=$(printf '%s\n' "$fetch_err" | sed '/^status=/d; /^$/d' | tail -n 1)
        case $fo_rc:$fo_status in
        0:* | 22:416) return 0 ;;   # 416: it was complete already
        22:4*) return 2 ;;
        23:*) return 3 ;;
        33:* | 36:*) rm -f "$2" ;;  # the server cannot continue a file
        60:*) [ -z "$ca" ] || { ca="" && fetch_once "$1" "$2"; return; } ;;  # a balancer with a public certificate is before the hub
        esac
        return 1
    fi
    # GNU wget would try 20 times by itself; some builds of BusyBox crash when a timeout is set, or lack the flags.
    fetch_err=$(wget -q -T 60 -t 1 ${ca:+"--ca-certificate=$ca"} -c -O "$2" "$1" 2>&1) || fo_rc=$?
    case $fo_rc:$fetch_err in
    1[2-9][0-9]:* | *[Uu]sage:*)
        fo_rc=0
        fetch_err=$(wget -q -c -O "$2" "$1" 2>&1) || fo_rc=$?
        ;;
    esac
    fetch_err=$(printf '%s\n' "$fetch_err" | tail -n 1)
    case $fo_rc:$fetch_err in
    0:*) return 0 ;;
    5:*) [ -z "$ca" ] || { ca="" && fetch_once "$1" "$2"; return; } ;;
    8:*) fetch_err=${fetch_err:-the server answered with an error} && return 2 ;;
    *" 40"[0-9]*) return 2 ;;
    3:* | *[Nn]o\ space*) return 3 ;;
    esac
    return 1
}

# fetch URL FILE
fetch() {
    fe_pause=1
    while :; do
        fe_rc=0
        fetch_once "$1" "$2" || fe_rc=$?
        case $fe_rc:$fe_pause in
        0:*) return 0 ;;
        3:*) fatal "download $1: ${fetch_err:-cannot write it}" "$(why_io "No space")" ;;
        2:* | *:8) break ;;
        esac
        say "download interrupted, trying again in $fe_pause s"
        sleep $fe_pause
        fe_pause=$((fe_pause * 2))
        [ $fe_pause -lt 8 ] || rm -f "$2"   # the last try begins afresh
    done
    fe_try="check INSTALL_ATOLL_URL and this machine's way there (http_proxy, https_proxy), then run this again; or bring the file here and set INSTALL_ATOLL_LOCAL_FILE"
    case $fe_rc:$url in
    2:"$default_url") fe_try="give the hub the binary for this processor: start it with --binaries and a directory that has atoll-linux-$arch, as 'make dist' builds it" ;;
    esac
    fatal "download $1: ${fetch_err:-refused, or ended early}" "$fe_try"
}

# wanted_sum FILE prints the checksum that FILE, in the format of sha256sum, gives for this architecture.
wanted_sum() {
    awk -v want="atoll-linux-$arch" '{ f = $2; sub(/^\*/, "", f); sub(/.*\//, "", f) } f == want && length($1) == 64 { print tolower($1); exit }' "$1"
}

# obtain_binary leaves the new program in $work/atoll, or nothing there when the installed one is the same.
obtain_binary() {
    source_sha=$saved_source_sha binary_sha=$saved_binary_sha
    if [ -n "${INSTALL_ATOLL_LOCAL_FILE:-}" ]; then
        [ -f "$INSTALL_ATOLL_LOCAL_FILE" ] || fatal "INSTALL_ATOLL_LOCAL_FILE: there is no file $INSTALL_ATOLL_LOCAL_FILE" "name the downloaded file by its full path"
        ob_err=$(cp "$INSTALL_ATOLL_LOCAL_FILE" "$work/download" 2>&1) || fatal "copy $INSTALL_ATOLL_LOCAL_FILE: $ob_err" "$(why_io "$ob_err")"
        ob_from=$INSTALL_ATOLL_LOCAL_FILE ob_want=""
        ob_sums=$(dirname "$ob_from")/sha256sum-$arch.txt
        [ ! -f "$ob_sums" ] || ob_want=$(wanted_sum "$ob_sums")
    elif case ${INSTALL_ATOLL_SKIP_DOWNLOAD:-} in true | yes | 1 | binary) true ;; *) false ;; esac then
        [ -x "$root$bin_dir/$binary" ] || fatal "INSTALL_ATOLL_SKIP_DOWNLOAD is set, but there is no binary $bin_dir/$binary" "put it there, or set INSTALL_ATOLL_LOCAL_FILE"
        return 0
    else
        download || return 0
    fi
    ob_got=$(sha256 "$work/download")
    [ -z "$ob_want" ] || [ "$ob_got" = "$ob_want" ] || fatal "$ob_from has the checksum $ob_got, expected $ob_want; nothing was changed" \
        "run this again; if it stays so, the file was damaged or replaced on its way: do not install it"
    # shellcheck disable=SC2034 # save_settings reads it by name
    source_sha=$ob_got
    unpack
}

# download sets ob_from and ob_want and leaves $work/download. Returns 1 when the installed program came from the same file.
download() {
    case $url in
    http://?* | https://?*) ;;
    "") fatal "INSTALL_ATOLL_URL is not set" "set it to the address that holds atoll-linux-$arch, for example https://hub.example; or set INSTALL_ATOLL_LOCAL_FILE" ;;
    *) fatal "INSTALL_ATOLL_URL is '$url'" "begin it with https:// or http://" ;;
    esac
    have curl || have wget || fatal "neither curl nor wget is installed" "install one of them, or set INSTALL_ATOLL_LOCAL_FILE"
    do_base=${url%/}
    ca=""
    if [ -n "$default_ca" ] && [ "$url" = "$default_url" ]; then
        ca=$work/ca.pem
        printf '%s\n' "$default_ca" >"$ca"
        [ ! -r "${ATOLL_HUB_CA_FILE:-}" ] || cat "$ATOLL_HUB_CA_FILE" >>"$ca"   # of a balancer before the hub
    fi
    [ -z "${INSTALL_ATOLL_VERSION:-}" ] || do_base=$do_base/$(printf '%s' "$INSTALL_ATOLL_VERSION" | sed 's/+/%2B/g')
    ob_from=$do_base/atoll-linux-$arch
    fetch "$do_base/sha256sum-$arch.txt" "$work/sums"
    ob_want=$(wanted_sum "$work/sums")
    [ -n "$ob_want" ] || fatal "$do_base/sha256sum-$arch.txt names no checksum of atoll-linux-$arch" \
        "check INSTALL_ATOLL_URL; a login page of the network may have answered in its place"
    if [ "$ob_want" = "$saved_source_sha" ] && [ -x "$root$bin_dir/$binary" ] && [ "$(sha256 "$root$bin_dir/$binary")" = "$saved_binary_sha" ]; then
        say "the binary is up to date"
        return 1
    fi
    say "downloading $ob_from"
    fetch "$ob_from" "$work/download"
}

# cause_of TEXT and remedy_of TEXT DEFAULT read what a program of ours said: "Error: ..." and "Try:   ...".
cause_of() {
    co_line=$(printf '%s\n' "$1" | sed -n 's/^Error: *//p' | head -n 1)
    printf '%s' "${co_line:-$(printf '%s\n' "$1" | tail -n 1)}"
}

remedy_of() {
    ro_line=$(printf '%s\n' "$1" | sed -n 's/^Try: *//p' | head -n 1)
    printf '%s' "${ro_line:-$2}"
}

# unpack turns the downloaded form into the program. A file that is the program already refuses the flag (exit code 2).
unpack() {
    [ "$(od -An -tx1 -N4 "$work/download" | tr -d ' \n')" = 7f454c46 ] || fatal "$ob_from is not a binary" "check where it comes from"
    [ "$(od -An -tx1 -j18 -N2 "$work/download" | tr -d ' \n')" = $elf ] || fatal "$ob_from is made for another processor" "use the file for $arch"
    chmod 0755 "$work/download"
    up_rc=0
    up_out=$("$work/download" --unpack-to "$work/atoll" 2>&1) || up_rc=$?
    case $up_rc in
    0) [ -s "$work/atoll" ] || fatal "unpacking $ob_from left nothing" "check where it comes from" ;;
    2) mv "$work/download" "$work/atoll" ;;
    126) fatal "cannot run a binary in $bin_dir: $up_out" "is it mounted noexec? choose another directory with INSTALL_ATOLL_BIN_DIR" ;;
    *)
        case $up_out in *[Nn]o\ space*) fatal "unpack $ob_from: $(cause_of "$up_out")" "$(why_io "$up_out")" ;; esac
        fatal "unpack $ob_from: $(cause_of "$up_out")" "$(remedy_of "$up_out" "get the file afresh from where it was published")"
        ;;
    esac
    chmod 0755 "$work/atoll"
    version=$("$work/atoll" version 2>&1) || fatal "the new binary does not run: $(cause_of "$version")" \
        "check that the file is meant for this machine; nothing was changed"
    binary_sha=$(sha256 "$work/atoll")
    rm -f "$work/download"
}

# ----------------------------------------------------------------------------------------------------------- install

# encrypt_disk ARGS... encrypts /etc/atoll and the data before any token is written. An image has no TPM yet, so there
# the first start does it.
encrypt_disk() {
    if [ -n "$root" ] || ! encrypts; then return 0; fi
    ed_binary=$work/atoll
    [ -e "$ed_binary" ] || ed_binary=$bin_dir/atoll
    ed_rc=0
    "$ed_binary" disk check >/dev/null 2>&1 || ed_rc=$?
    [ $ed_rc != 2 ] || fatal "this version of atoll cannot unlock an encrypted disk; nothing was changed" "install a newer version"
    if is_locked; then
        ed_out=$("$ed_binary" disk init 2>&1) || ! is_locked || fatal "$(cause_of "$ed_out")" "$(remedy_of "$ed_out" "see atoll status")"
        read_settings "$@"
        check_environment
        check_machine
    fi
    set --
    while IFS= read -r ed_arg; do set -- "$@" "$ed_arg"; done <<EOF
$args
EOF
    shift
    "$ed_binary" disk init "$@" || exit 1
    say "the data and the settings are encrypted"
}

# check_upgrade refuses a binary that does not fit the node's data or its Kubernetes flags. Older releases lack the
# command (exit code 2); the installed binary then checks in their place.
check_upgrade() {
    if [ -n "$root" ] || [ "$role" = hub ] || [ ! -e "$work/atoll" ] || [ ! -x "$bin_dir/atoll" ]; then return 0; fi
    set --
    while IFS= read -r cu_arg; do set -- "$@" "$cu_arg"; done <<EOF
$args
EOF
    for cu_binary in "$work/atoll" "$bin_dir/atoll"; do
        cu_rc=0
        cu_out=$("$cu_binary" upgrade-check install "$work/atoll" "$@" 2>&1) || cu_rc=$?
        [ $cu_rc != 3 ] || fatal "$(cause_of "$cu_out"); nothing was changed" "$(remedy_of "$cu_out" "use another version")"
        [ $cu_rc = 2 ] || break
    done
}

install_binary() {
    [ -e "$work/atoll" ] || return 0
    # A link to the hub's binary is replaced: the node upgrades its own file.
    if [ -x "$root$bin_dir/$binary" ] && [ "$(readlink "$root$bin_dir/$binary")" != atoll-hub ] &&
        [ "$(sha256 "$root$bin_dir/$binary")" = "$binary_sha" ]; then
        return 0
    fi
    sync
    mark_pending
    mv -f "$work/atoll" "$root$bin_dir/$binary"
    sync
    if have restorecon; then restorecon "$root$bin_dir/$binary" 2>/dev/null || true; fi
    say "installed $bin_dir/$binary: ${version%%"$newline"*}"
}

install_links() {
    if [ "$role" = hub ]; then   # for `atoll fleet`
        [ -e "$root$bin_dir/atoll" ] || ln -sf atoll-hub "$root$bin_dir/atoll"
        return 0
    fi
    for il_name in kubectl ctr; do
        il_path=$root$bin_dir/$il_name
        case $symlink in
        skip) continue ;;
        force) ;;
        *)
            if [ -e "$il_path" ] || [ -L "$il_path" ] || { [ -z "$root" ] && have $il_name; }; then continue; fi
            ;;
        esac
        [ "$(readlink "$il_path" 2>/dev/null)" = atoll ] || { ln -sf atoll "$il_path" && say "made the link $bin_dir/$il_name"; }
    done
}

# each_arg FUNCTION prints every argument of the service through FUNCTION, each after a space.
each_arg() {
    while IFS= read -r ea_arg; do printf ' %s' "$("$1" "$ea_arg")"; done <<EOF
$args
EOF
}

# unit_quote prints its argument as systemd reads it in ExecStart.
unit_quote() {
    case $1 in
    *[!A-Za-z0-9_=:,./@+-]* | "") printf '"%s"' "$(printf '%s' "$1" | sed 's/[\\"]/\\&/g; s/%/%%/g; s/\$/$$/g')" ;;
    *) printf '%s' "$1" ;;
    esac
}

# watchdog_command prints one line. The unit decides anew at each boot, because a permanent drop-in would override what
# the owner later writes into system.conf, and systemd may have started before the watchdog's driver.
# Ubuntu deny-lists the drivers, which stops udev and modules-load.d, but not a modprobe by name.
watchdog_command() {
    printf '%s ' 'grep -qs "^[[:space:]]*RuntimeWatchdogSec" /etc/systemd/system.conf /etc/systemd/system.conf.d/*.conf' \
        '/run/systemd/system.conf.d/*.conf /usr/lib/systemd/system.conf.d/*.conf /usr/local/lib/systemd/system.conf.d/*.conf' \
        '|| test -e /run/systemd/container || systemctl -q is-enabled watchdog.service 2>/dev/null' \
        '|| { test -e /sys/class/watchdog/watchdog0 || modprobe -qa wdat_wdt iTCO_wdt sp5100_tco i6300esb;' \
        'mkdir -p /run/systemd/system.conf.d && { echo "[Manager]"; echo RuntimeWatchdogSec=60; }' \
        '>/run/systemd/system.conf.d/00-atoll.conf && systemctl daemon-reload; }'
}

systemd_unit() {
    cat <<EOF
[Unit]
Description=atoll: Kubernetes node ($role)
# Not network-online.target: that waits for minutes when the router starts slowly, and atoll waits for its address itself.
After=network.target dbus.service firewalld.service

[Service]
Type=$type
EnvironmentFile=-/etc/default/$service
EnvironmentFile=-/etc/sysconfig/$service
EnvironmentFile=-$env_file
ExecStartPre=-/bin/sh -c 'for m in br_netfilter overlay nf_conntrack vxlan; do modprobe -q \$\$m; done'
# systemd feeds the hardware watchdog from here on, whatever becomes of atoll, unless the host has its own setting.
ExecStartPre=-/bin/sh -c '$(watchdog_command)'
ExecStart=$bin_dir/atoll$(each_arg unit_quote)
# Pods run on while the service restarts: only the main process is stopped.
KillMode=process
Delegate=yes
LimitNOFILE=1048576
LimitNPROC=infinity
LimitCORE=infinity
TasksMax=infinity
TimeoutStartSec=0
Restart=always
RestartSec=5s

[Install]
WantedBy=multi-user.target
EOF
}

hub_unit() {
    cat <<EOF
[Unit]
Description=atoll: fleet hub
Wants=network-online.target
After=network-online.target

[Service]
Type=$type
EnvironmentFile=-$env_file
ExecStart=$bin_dir/$binary$(each_arg unit_quote)
# The hub runs as root so that it can read any file that its flags name. It keeps no other privilege but low ports.
CapabilityBoundingSet=CAP_NET_BIND_SERVICE CAP_DAC_READ_SEARCH
NoNewPrivileges=yes
ProtectSystem=full
LimitNOFILE=1048576
Restart=always
RestartSec=5s

[Install]
WantedBy=multi-user.target
EOF
}

openrc_script() {
    os_what="Kubernetes node ($role)" os_modules="br_netfilter overlay nf_conntrack vxlan"
    [ "$role" != hub ] || os_what="fleet hub" os_modules=""
    cat <<EOF
#!/sbin/openrc-run
description="atoll: $os_what"
supervisor=supervise-daemon
name=$service
command=$(quote "$bin_dir/$binary")
command_args=$(quote "$(each_arg quote)")
output_log=/var/log/$service.log
error_log=/var/log/$service.log
pidfile=/run/$service.pid
respawn_delay=5
respawn_max=0
# Else it is left alone after 5 s, while it still ends, and a new one meets it.
retry=TERM/60/KILL/5
rc_ulimit="-n 1048576"

depend() {
    after network-online
    want cgroups
}

start_pre() {
    for m in $os_modules; do modprobe -q \$m 2>/dev/null || true; done
}

set -o allexport
if [ -f /etc/environment ]; then . /etc/environment; fi
if [ -f $env_file ]; then . $env_file; fi
set +o allexport
EOF
}

install_service() {
    # The new file must be complete before the old one goes: it holds what was kept.
    printf '%s\n' "$env_text" | sed '/^$/d' | write_file "$root$env_file" 0600
    if encrypts && [ -n "$saved_env_file" ] && [ "$saved_env_file" != "$env_file" ]; then
        shred -u "$root$saved_env_file" 2>/dev/null || rm -f "$root$saved_env_file"
    fi
    if [ "$init:$role" = systemd:hub ]; then
        hub_unit | write_file "$root$systemd_dir/$service.service" 0644
    elif [ "$init" = systemd ]; then
        systemd_unit | write_file "$root$systemd_dir/$service.service" 0644
    elif [ "$init" = openrc ]; then
        openrc_script | write_file "$root/etc/init.d/$service" 0755
        if [ -d "$root/etc/logrotate.d" ]; then
            printf '/var/log/%s.log {\n\tmissingok\n\tnotifempty\n\tcopytruncate\n\trotate 4\n\tsize 10M\n\tcompress\n}\n' "$service" |
                write_file "$root/etc/logrotate.d/$service" 0644
        fi
    fi
    [ -z "$saved_service" ] || [ "$saved_service" = "$service" ] || remove_service "$saved_service"
}

# remove_service NAME takes away the service under which atoll ran before.
remove_service() {
    say "the service $1 becomes $service"
    if [ -z "$root" ] && [ "$init" = systemd ]; then
        systemctl disable --now "$1" >/dev/null 2>&1 || true
    elif [ -z "$root" ]; then
        rc-service "$1" stop >/dev/null 2>&1 9>&- || true
        rc-update del "$1" default >/dev/null 2>&1 || true
    fi
    rm -f "$root$saved_systemd_dir/$1.service" "$root$saved_systemd_dir/$1.service.env" "$root/etc/init.d/$1" "$etc/$1.env" "$root/etc/logrotate.d/$1" \
        "$root$systemd_dir/multi-user.target.wants/$1.service"
}

# ------------------------------------------------------------------------------------------------------------- start

start_service() {
    if yes "$skip_enable"; then
        say "installed; nothing is enabled or started"
        return 0
    fi
    if [ -n "$root" ]; then
        if [ "$init" = systemd ]; then
            systemctl --root="$root" enable "$service"
        else
            mkdir -p "$root/etc/runlevels/default"
            ln -sf "/etc/init.d/$service" "$root/etc/runlevels/default/$service"
        fi
        flush
        return 0
    fi
    if [ "$init" = systemd ]; then
        systemctl daemon-reload
        systemctl enable "$service" >/dev/null 2>&1 || fatal "systemctl enable $service did not work" "run it by hand to see why"
    elif [ "$init" = openrc ]; then
        rc-update add "$service" default >/dev/null || fatal "rc-update add $service did not work" "run it by hand to see why"
    fi
    flush
    if yes "${INSTALL_ATOLL_SKIP_START:-}"; then
        say "the service $service is enabled, not started"
        return 0
    fi
    if [ ! -e "$pending" ] && ! yes "${INSTALL_ATOLL_FORCE_RESTART:-}" && is_active; then
        say "nothing changed: $service runs on"
        return 0
    fi
    if [ "$role" = hub ]; then say "starting $service"; else say "starting $service; pods that run already go on running"; fi
    if [ "$init" = systemd ]; then
        systemctl restart --no-block "$service"
    else
        rc-service "$service" restart 9>&- >&2 || fatal "rc-service $service restart did not work" "see /var/log/$service.log"
    fi
    rm -f "$pending"
    # A hub does not signal readiness. Give a wrong flag or a busy port the time to end the process.
    [ "$role" != hub ] || sleep 3
    wait_active
}

is_active() {
    if [ "$init" = systemd ]; then systemctl is-active --quiet "$service"; else rc-service "$service" status >/dev/null 2>&1 9>&-; fi
}

# wait_active waits for the service, but not for ever: a server may be waiting for its peers.
wait_active() {
    wa_left=${INSTALL_ATOLL_WAIT:-120}
    while ! is_active; do
        if [ "$init" = systemd ]; then
            case $(systemctl show -p SubState "$service") in
            *auto-restart* | *failed*)
                wa_settings="/etc/atoll/config.yaml and $env_file"
                [ "$role" != hub ] || wa_settings="the arguments of this script and $env_file"
                journalctl -u "$service" -n 15 --no-pager -o cat >&2 2>/dev/null || true
                fatal "$service was installed, but does not stay up" \
                    "see journalctl -u $service; settings are in $wa_settings; it is started again every 5 s"
                ;;
            esac
        fi
        if [ "$wa_left" -le 0 ]; then
            say "$service is still starting; look at it with: $bin_dir/atoll status"
            return 0
        fi
        wa_left=$((wa_left - 1))
        sleep 1
    done
    say "$service runs"
    if [ "$role" = server ]; then say "next: $bin_dir/atoll status, $bin_dir/atoll kubectl get nodes"; fi
    if [ "$role" = hub ]; then say "next: $bin_dir/atoll fleet status"; fi
}

# ------------------------------------------------------------------------------------------ the scripts that undo it

# data_flag prints the data folder that the service's flags name.
data_flag() {
    printf '%s\n' "$args" | awk '
        next_one { d = $0; next_one = 0; next }
        /^(--data-dir|-d)$/ { next_one = 1 }
        /^(--data-dir|-d)=/ { d = $0; sub(/^[^=]*=/, "", d) }
        END { print d }'
}

# facts prints what the two scripts need to know of this installation.
facts() {
    cat <<EOF
#!/bin/sh
# Written by the installer of atoll.
set -u
PATH=\$PATH:/usr/sbin:/sbin
service=$(quote "$service")
init=$init
bin_dir=$(quote "$bin_dir")
data_flag=$(quote "$(data_flag)")
env_file=$(quote "$env_file")

say()   { printf '[atoll] %s\n' "\$*" >&2; }
fatal() { printf 'Error: %s\nTry:   %s\n' "\$1" "\$2" >&2; exit "\${3:-1}"; }

# data_folder prints where the node keeps its state: from the flags, the configuration, the environment of its service, or the default.
data_folder() {
    df_dir=\$(cat /etc/atoll/encrypted-data-dir 2>/dev/null) || df_dir=\$data_flag
    [ -n "\$df_dir" ] || df_dir=\$(cat /etc/atoll/config.yaml /etc/atoll/config.yaml.d/*.yaml 2>/dev/null | sed -n 's/^data-dir: *//p' | tail -n 1 | tr -d "\"'")
    [ -n "\$df_dir" ] || df_dir=\$(cat "/etc/default/\$service" "/etc/sysconfig/\$service" "\$env_file" 2>/dev/null |
        sed -n '/^ATOLL_DATA_DIR=/{ s/^[^=]*=//; s/^"\(.*\)"\$/\1/; s/\\\\\(.\)/\1/g; /./p; }' | tail -n 1)
    df_dir=\${df_dir:-/var/lib/atoll}
    printf '%s' "\${df_dir%/}"
}

# mounts_below FOLDER... prints what is mounted strictly below, deepest first, but not what /etc/fstab mounts.
mounts_below() {
    for mb_dir in "\$@"; do
        { [ ! -r /etc/fstab ] || sed 's/^/fstab /' /etc/fstab; sed 's/^/now /' /proc/self/mounts; } |
            awk -v dir="\$mb_dir/" '\$1 == "fstab" { own[\$3] = 1; next } index(\$3, dir) == 1 && !(\$3 in own) { print \$3 }'
    done | sort -ru
}
EOF
}

killall_script() {
    facts
    cat <<'EOF'

# Stops atoll and every pod of this node, and takes away their mounts, network and processes. Data stays.

stop_service() {
    case $init in
    systemd) systemctl stop "$service" 2>/dev/null ;;
    openrc) rc-service "$service" stop >/dev/null 2>&1 ;;
    esac
}

# bundles prints the folder of every container that containerd of this node knows.
bundles() {
    for bu_dir in /run/atoll/containerd/io.containerd.runtime.v2.task/*/*; do
        [ ! -d "$bu_dir" ] || printf '%s\n' "$bu_dir"
    done
}

# pods_pids prints the processes in the cgroups of this node's containers.
pods_pids() {
    [ -z "$ids" ] || grep -l -F -e "$ids" /proc/[0-9]*/cgroup 2>/dev/null | cut -d/ -f3
}

# runtime_pids prints the shims and the containerd of this node, known by the file that they run. A process in another mount
# namespace may run a file of the same name: that one is not ours.
runtime_pids() {
    for rp_dir in /proc/[0-9]*; do
        case $(readlink "$rp_dir/exe" 2>/dev/null) in
        "$data"/data/* | "$bin_dir"/*) [ "$(readlink "$rp_dir/ns/mnt")" = "$(readlink /proc/self/ns/mnt)" ] || continue ;;
        *) continue ;;
        esac
        case $(readlink "$rp_dir/exe" 2>/dev/null) in
        "$data"/data/*) echo "${rp_dir#/proc/}" ;;
        "$bin_dir/atoll" | "$bin_dir/atoll.next" | "$bin_dir/atoll (deleted)")
            [ "$(tr '\0' ' ' <"$rp_dir/cmdline" | cut -d' ' -f2)" != containerd ] || echo "${rp_dir#/proc/}"
            ;;
        esac
    done
}

# replicator_pids prints the replicator of this node's volumes, which has a mount namespace of its own. One in another PID
# namespace belongs to a node in a container.
replicator_pids() {
    for re_dir in /proc/[0-9]*; do
        case $(tr '\0' ' ' 2>/dev/null <"$re_dir/cmdline") in
        "$data"/data/*"/bin/atoll-replicator ") [ "$(readlink "$re_dir/ns/pid")" != "$(readlink /proc/self/ns/pid)" ] || echo "${re_dir#/proc/}" ;;
        esac
    done
}

# signal NAME PIDS
signal() {
    for si_pid in $2; do kill "-$1" "$si_pid" 2>/dev/null; done
}

# stop_processes lets the pods end by themselves for a while, then ends what is left.
stop_processes() {
    sp_left=${ATOLL_KILLALL_GRACE:-10}
    sp_pids=$(pods_pids)
    [ -z "$sp_pids" ] || say "asking $(echo "$sp_pids" | wc -l) processes of pods to end"
    signal TERM "$sp_pids"
    while [ -n "$sp_pids" ] && [ "$sp_left" -gt 0 ]; do
        sleep 1
        sp_left=$((sp_left - 1))
        sp_pids=$(pods_pids)
    done
    for sp_round in 1 2 3; do   # a process may fork while it is being looked for
        sp_pids=$(runtime_pids; pods_pids)
        [ -n "$sp_pids" ] || return 0
        signal KILL "$sp_pids"
        sleep "$((sp_round - 1))"
    done
}

unmount_all() {
    for um_path in $(mounts_below /run/atoll "$data/agent" /var/lib/kubelet) $netns; do
        um_path=$(printf '%b' "$um_path")   # spaces are written as \040
        umount "$um_path" 2>/dev/null || umount -l "$um_path" 2>/dev/null || [ ! -d "$um_path" ] || say "could not unmount $um_path"
    done
    for um_path in $netns; do rm -f "$um_path"; done
}

# unmount_and_stop_replicator leaves the replicator running for the unmounts, so that volumes are written out. Those writes
# block while a volume has too few copies, and only the end of the replicator releases them.
unmount_and_stop_replicator() {
    ur_pids=$(replicator_pids)
    [ -n "$ur_pids" ] || { unmount_all; return; }
    (
        sleep "${ATOLL_KILLALL_GRACE:-10}"
        signal KILL "$(replicator_pids)"
    ) >/dev/null 2>&1 &
    ur_watchdog=$!
    unmount_all
    signal TERM "$ur_pids"
    while [ -n "$(replicator_pids)" ] && kill -0 "$ur_watchdog" 2>/dev/null; do sleep 1; done
    signal KILL "$ur_watchdog"
}

# clean_network removes tables, links and routes of this node. A pod's own link went with its network namespace.
clean_network() {
    nft=$(command -v nft) || for nft in "$data"/data/*/bin/nft; do [ -x "$nft" ] && break; done
    if [ -x "$nft" ]; then
        "$nft" list tables 2>/dev/null | while read -r _ cn_family cn_table; do
            case $cn_table in
            kube-proxy | atoll | atoll-*) "$nft" delete table "$cn_family" "$cn_table" ;;
            cni_hostport) clean_hostports "$cn_family" ;;
            *) clean_accept_rules "$cn_family" "$cn_table" ;;
            esac
        done
    else
        say "no nft found: packet rules stay until the next boot"
    fi
    clean_iptables iptables-nft
    ! grep -qsx filter /proc/net/ip_tables_names || clean_iptables iptables-legacy
    if command -v ip >/dev/null 2>&1; then
        for cn_link in /sys/class/net/flannel.1 /sys/class/net/flannel-v6.1 /sys/class/net/flannel-wg /sys/class/net/atoll*; do
            [ ! -e "$cn_link" ] || ip link delete "${cn_link##*/}"
        done
        cn_pods=$(sed -n 's/^FLANNEL_NETWORK=//p' /run/flannel/subnet.env /run/atoll/flannel/subnet.env 2>/dev/null | head -n 1)
        ip route flush root "${cn_pods:-10.42.0.0/16}" 2>/dev/null
        for cn_range in $(ip route show table 253 2>/dev/null | awk '/ metric 1043( |$)/ { print $1 }'); do
            ip route del "$cn_range" table 253 metric 1043
        done
        ip addr flush dev lo to "${cn_pods:-10.42.0.0/16}" 2>/dev/null
    elif [ -e /sys/class/net/flannel.1 ]; then
        say "no ip command found: the link flannel.1 stays until the next boot"
    fi
}

# clean_groups takes away the slices of pods, which systemd keeps when they are empty. One with processes serves another kubelet.
clean_groups() {
    ! grep -qs 'populated 0' /sys/fs/cgroup/kubepods.slice/cgroup.events || systemctl stop kubepods.slice
}

# clean_accept_rules FAMILY TABLE removes the rules that the node has added to the host's firewall.
clean_accept_rules() {
    "$nft" -a list table "$1" "$2" 2>/dev/null | awk '/^[ \t]*chain/ { chain = $2 } /comment "atoll pods:/ { print chain, $NF }' | while read -r ca_chain ca_handle; do
        "$nft" delete rule "$1" "$2" "$ca_chain" handle "$ca_handle"
    done
}

# clean_iptables COMMAND does the same for rules whose comments nft does not show.
clean_iptables() {
    "$1" -S 2>/dev/null | sed -n '/"atoll pods:/s/^-A/-D/p' | while read -r ci_rule; do
        echo "$ci_rule" | xargs "$1" -w
    done
}

# clean_hostports FAMILY removes the forwarded ports of this node's pods; the table may serve other runtimes too.
clean_hostports() {
    "$nft" -a list table "$1" cni_hostport | awk '/^[ \t]*chain/ { chain = $2 } / comment ".* # handle / { print chain, $NF, $0 }' | while read -r ch_chain ch_handle ch_rule; do
        for ch_id in $ids; do
            case $ch_rule in *"$ch_id"*) "$nft" delete rule "$1" cni_hostport "$ch_chain" handle "$ch_handle" && break ;; esac
        done
    done
}

main() {
    [ "$(id -u)" = 0 ] || fatal "this needs root" "run: sudo $0"
    data=$(data_folder)
    # What pods own is written down in their bundles, which the unmounting takes away.
    ids=$(bundles | sed 's|.*/||')
    netns=$(bundles | while read -r dir; do grep -o '"/\(var/\)*run/netns/cni-[0-9A-Za-z-]*"' "$dir/config.json" 2>/dev/null; done | tr -d '"' | sort -u)
    stop_service
    stop_processes
    unmount_and_stop_replicator
    clean_network
    [ "$init" != systemd ] || clean_groups
    if [ -n "$(mounts_below /run/atoll)" ]; then
        say "something is still mounted below /run/atoll: it stays"
    else
        rm -rf /run/atoll
    fi
    say "atoll and its pods are stopped"
}

main "$@"
EOF
}

uninstall_script() {
    facts
    printf 'systemd_dir=%s\n' "$(quote "$systemd_dir")"
    cat <<'EOF'

# Removes atoll from this machine: program, service, settings and, unless --keep-data is given, all data of the node.

confirm() {
    yes=no keep=no
    for arg in "$@"; do
        case $arg in
        --yes | -y) yes=yes ;;
        --keep-data) keep=yes ;;
        *) fatal "unknown argument $arg" "use --yes (do not ask) or --keep-data (leave $data and /etc/atoll)" 2 ;;
        esac
    done
    [ $yes = no ] || return 0
    what="This removes atoll and stops its pods."
    [ $keep = yes ] || what="$what ALL its data is lost: the cluster's objects on this node, volumes, images, settings ($data, /etc/atoll, /var/lib/kubelet)."
    [ -t 0 ] || fatal "$what" "run it with --yes if that is what you want" 2
    printf '%s\nContinue? [y/N] ' "$what" >&2
    read -r answer
    case $answer in [yY]*) ;; *) fatal "nothing was removed" "answer y to continue" ;; esac
}

remove_service() {
    case $init in
    systemd)
        systemctl disable "$service" >/dev/null 2>&1
        systemctl reset-failed "$service" >/dev/null 2>&1
        rm -f "$systemd_dir/$service.service" "$env_file"
        # A watchdog that cannot be stopped must be fed until the next boot.
        grep -qsx 1 /sys/class/watchdog/*/nowayout || rm -f /run/systemd/system.conf.d/00-atoll.conf
        systemctl daemon-reload
        # The kubelet's word on how long it may hold up a shutdown.
        if rm /etc/systemd/logind.conf.d/99-kubelet.conf 2>/dev/null; then
            rmdir /etc/systemd/logind.conf.d 2>/dev/null
            systemctl kill --signal HUP systemd-logind 2>/dev/null
        fi
        ;;
    openrc)
        rc-update del "$service" default >/dev/null 2>&1
        rm -f "/etc/init.d/$service" "/etc/logrotate.d/$service" "/var/log/$service.log"* "$env_file"
        ;;
    esac
}

remove_data() {
    left=$(mounts_below "$data" /var/lib/kubelet /run/atoll)
    [ -z "$left" ] || fatal "still mounted: $(echo "$left" | tr '\n' ' ')" "unmount it (umount PATH), then run $0 again; the data was not touched"
    if [ -d "$data.vault" ]; then
        [ ! -e "$data.vault/keys.json" ] || "$bin_dir/atoll" disk destroy --yes --data-dir "$data" >/dev/null ||
            say "the disk's keys are deleted, but not destroyed: clear the TPM in the firmware's setup"
        for dir in /var/lib/kubelet /var/lib/cni/results /var/log/pods /var/log/containers /etc/atoll; do
            ! grep -q "\.vault/host$dir " /proc/self/mountinfo || umount -l "$dir"
        done
        rm -rf "$data.vault"
    fi
    for dir in "$data" /var/lib/kubelet; do
        [ ! -e "$dir" ] || { find "$dir" -mindepth 1 -maxdepth 1 -exec rm -rf {} +; rmdir "$dir" 2>/dev/null || say "$dir is empty now, but stays: it is a mount"; }
    done
    rm -rf /run/atoll /run/flannel /var/log/pods /var/log/containers /etc/atoll
    # What was noted of the networks of pods that atoll-killall.sh has ended.
    for pod in /var/lib/cni/results/atoll-*-eth0; do
        id=${pod##*/atoll-}
        rm -f "$pod" "/var/lib/cni/results/cni-loopback-${id%-eth0}-lo"
    done
    rmdir /var/lib/cni/results /var/lib/cni 2>/dev/null
    ! grep -qs '^# Written by atoll' /etc/protocols || rm /etc/protocols
}

main() {
    [ "$(id -u)" = 0 ] || fatal "this needs root" "run: sudo $0"
    data=$(data_folder)
    case $data in /?*) ;; *) fatal "the data directory is '$data'" "correct data-dir in /etc/atoll/config.yaml" ;; esac
    confirm "$@"
    [ ! -x "$bin_dir/atoll-killall.sh" ] || "$bin_dir/atoll-killall.sh" || exit 1
    remove_service
    [ $keep = yes ] || remove_data
    for link in kubectl ctr; do
        [ "$(readlink "$bin_dir/$link" 2>/dev/null)" != atoll ] || rm -f "$bin_dir/$link"
    done
    rm -f "$bin_dir/atoll" "$bin_dir/atoll.next" "$bin_dir/atoll-killall.sh" "$bin_dir/atoll-uninstall.sh"
    say "atoll is removed"
}

main "$@"
EOF
}

# hub_uninstall_script never deletes the data directory: it holds the CA that every enrolled site trusts.
hub_uninstall_script() {
    cat <<EOF
#!/bin/sh
# Written by the installer of atoll. Removes the hub's service, settings and binary, and keeps its data directory.
set -u
PATH=\$PATH:/usr/sbin:/sbin
service=$(quote "$service")
init=$init
bin_dir=$(quote "$bin_dir")
systemd_dir=$(quote "$systemd_dir")
EOF
    cat <<'EOF'
[ $# = 0 ] || { printf 'Error: unknown argument %s\nTry:   run it without arguments\n' "$1" >&2; exit 2; }
[ "$(id -u)" = 0 ] || { printf 'Error: this needs root\nTry:   run: sudo %s\n' "$0" >&2; exit 1; }
case $init in
systemd)
    systemctl disable --now "$service" >/dev/null 2>&1
    rm -f "$systemd_dir/$service.service" "$systemd_dir/$service.service.env"
    systemctl daemon-reload
    ;;
openrc)
    rc-service "$service" stop >/dev/null 2>&1
    rc-update del "$service" default >/dev/null 2>&1
    rm -f "/etc/init.d/$service" "/etc/logrotate.d/$service" "/var/log/$service.log"*
    ;;
esac
rm -f /etc/atoll-hub/install.* /etc/atoll-hub/hub-ca.crt "/etc/atoll-hub/$service.env"
rmdir /etc/atoll-hub 2>/dev/null
[ "$(readlink "$bin_dir/atoll")" != atoll-hub ] || rm -f "$bin_dir/atoll"
rm -f "$bin_dir/atoll-hub" "$bin_dir/atoll-hub-uninstall.sh"
echo "[atoll] the hub is removed; its data directory (by default /var/lib/atoll-hub) is kept" >&2
EOF
}

main() {
    umask 022
    [ "$(id -u)" = 0 ] || fatal "this needs root" "pipe it into 'sudo sh -' instead, with a token before the script, where sudo does not log it: { echo export ATOLL_TOKEN=...; curl -sfL ...; } | sudo sh -"
    check_variables
    read_settings "$@"
    check_environment
    check_machine
    take_lock
    rm -rf "$root$bin_dir/.$binary-install".*   # left by a run that was cut short
    work=$(mktemp -d "$root$bin_dir/.$binary-install.XXXXXX")
    trap 'rm -rf "$work"' EXIT
    trap 'exit 130' INT TERM HUP
    obtain_binary
    encrypt_disk "$@"
    check_upgrade
    # First what undoes an installation, last what would make the init system start it.
    if [ "$role" = hub ]; then
        hub_uninstall_script | write_file "$root$bin_dir/atoll-hub-uninstall.sh" 0755
    else
        killall_script | write_file "$root$bin_dir/atoll-killall.sh" 0755
        uninstall_script | write_file "$root$bin_dir/atoll-uninstall.sh" 0755
    fi
    [ -z "$default_ca" ] || printf '%s\n' "$default_ca" | write_file "$etc/hub-ca.crt" 0644
    install_binary
    install_links
    install_service
    save_settings
    flush
    start_service
}

# The whole script has arrived when this line is read: a download that broke off does nothing.
main "$@" </dev/null
