# Sourced in mount and network namespaces of its own: an empty Debian host with real apt and dpkg, and a mirror in /var.
# shellcheck shell=sh
set -eu
unset APT_CONFIG
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
for dir in /var /run /etc/apt /etc/dpkg /usr/local; do mount -t tmpfs tmpfs $dir; done
mount -t tmpfs -o size=64m tmpfs /boot
mkdir -p /var/lib/dpkg /var/lib/apt/lists /var/cache/apt/archives /var/log/apt /var/mirror /etc/apt/apt.conf.d /etc/apt/preferences.d
: >/var/lib/dpkg/status
echo 'APT::Machine-ID "00000000000000000000000000000001";' >/etc/apt/apt.conf
echo 'deb [trusted=yes] file:/var/mirror ./' >/etc/apt/sources.list
script=$PWD/apt.sh
cd /var/mirror

# publish NAME VERSION [FIELD] adds a package to the mirror, whose index has long expired.
publish() {
	rm -rf /var/build
	mkdir -p /var/build/DEBIAN /var/build/boot /var/build/var
	: >"/var/build/var/$1" # dpkg forgets a package without files
	printf 'Package: %s\nVersion: %s\nArchitecture: all\nMaintainer: atoll\nDescription: test\n%s\n' "$1" "$2" "${3:-Priority: optional}" \
		>/var/build/DEBIAN/control
	case $1 in linux-image-[0-9]*) : >"/var/build/boot/vmlinuz-${1#linux-image-}" ;; esac
	dpkg-deb -Znone --build /var/build "$1_$2.deb" >/dev/null
	{
		cat /var/build/DEBIAN/control
		printf 'Filename: ./%s\nSize: %s\nSHA256: %s\n\n' "$1_$2.deb" "$(wc -c <"$1_$2.deb")" "$(sha256sum <"$1_$2.deb" | cut -c -64)"
	} >>Packages
	printf 'Date: Mon, 01 Jan 2024 00:00:00 UTC\nValid-Until: Mon, 08 Jan 2024 00:00:00 UTC\nSHA256:\n %s %s Packages\n' \
		"$(sha256sum <Packages | cut -c -64)" "$(wc -c <Packages)" >Release
}

installed() { publish "$@" && dpkg -i "$1_$2.deb" >/dev/null; }

update() {
	code=0
	sh "$script" || code=$?
	echo "exit $code: $(dpkg-query -W -f '${Package}=${Version} ' | sed "s/$(uname -r)/running/")"
}
