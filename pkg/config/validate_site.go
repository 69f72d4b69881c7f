package config

import (
	"net/netip"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
)

// vip checks the address that the servers of a site share.
func (v *validator) vip() {
	if v.VIP == "" {
		return
	}
	const try = "set vip to a free address of the LAN, or to auto"
	if !v.DatastoreEndpoint.IsEmpty() {
		v.fail("vip", "remove one of the two", "vip needs the built-in datastore, whose leader holds the address, but datastore-endpoint is set")
	}
	if v.VIP == AutoVIP {
		return
	}
	addr, err := netip.ParseAddr(v.VIP)
	if err != nil {
		v.fail("vip", try, "vip %q is neither an address nor auto", clip(v.VIP))
		return
	}
	v.nodeAddress("vip", addr)
	if slices.Contains(v.NodeIP, addr) || slices.Contains(v.NodeExternalIP, addr) || v.AdvertiseAddress == addr {
		v.fail("vip", try, "vip %s is an address of this machine itself", addr)
	}
}

// snapshots checks what can be known of them without looking at anything; whoever makes them parses schedule and keys.
func (v *validator) snapshots() {
	if v.SnapshotRetention < 1 {
		v.fail("snapshot-retention", "set snapshot-retention to 1 or more; disable-snapshots turns them off", "snapshot-retention is %d", v.SnapshotRetention)
	}
	for _, dir := range v.SnapshotCopies {
		if !filepath.IsAbs(dir) {
			v.fail("snapshot-copy", "write snapshot-copy from the root, starting with /", "snapshot-copy %q is not an absolute path", clip(dir))
		}
	}
	v.bucket()
	for _, key := range v.SnapshotRecipients {
		if strings.HasPrefix(strings.ToUpper(key), "AGE-SECRET-KEY") {
			v.fail("snapshot-recipient", "give the public key, which starts with age1: `age-keygen -y FILE` prints it", "snapshot-recipient is a secret key")
		}
	}
}

// bucket checks the place of copies that is one.
func (v *validator) bucket() {
	const try = "write snapshot-s3 as https://ENDPOINT/BUCKET/PREFIX"
	if v.SnapshotS3 == "" {
		return
	}
	u, err := url.Parse(v.SnapshotS3)
	switch {
	case err != nil || (u.Scheme != "https" && u.Scheme != "http") || u.Host == "" || strings.Trim(u.Path, "/") == "" || u.RawQuery != "":
		v.fail("snapshot-s3", try, "snapshot-s3 is not the address of a bucket")
	case u.User != nil: // not printed
		v.fail("snapshot-s3", "remove the keys from snapshot-s3, and write them into the file that snapshot-s3-credentials names", "snapshot-s3 has keys in it, which all users of this machine can read")
	}
	if v.SnapshotS3Keys == "" {
		v.fail("snapshot-s3-credentials", "name a file with both keys of the bucket in snapshot-s3-credentials", "snapshot-s3 needs keys")
	}
	for _, file := range []string{v.SnapshotS3Keys, v.SnapshotS3CAFile} {
		if file != "" && !filepath.IsAbs(file) {
			v.fail("snapshot-s3-credentials", "write the name of the file from the root, starting with /", "%q is not an absolute path", clip(file))
		}
	}
}
