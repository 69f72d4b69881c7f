package site_test

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const (
	bucketID, bucketSecret = "shop", "only-for-this-test"
	bucketKeys             = "/etc/bucket.keys"
	share                  = "/var/share"
)

// A site saves itself by its schedule, to its boxes, a folder and real storage that speaks S3. After a fire, the bucket and the owner's key are enough.
func TestSnapshotsLeaveTheShop(t *testing.T) {
	tier.Soak(t, 6*time.Minute, tier.S3)
	weed, err := exec.LookPath("weed")
	if err != nil {
		t.Skip("needs the program weed of SeaweedFS in PATH, which Debian does not have; conda-forge has it as seaweedfs")
	}
	s := newShop(t, 3, lab.Options{Images: []string{}, Files: map[string]string{
		bucketKeys: "aws_access_key_id = " + bucketID + "\naws_secret_access_key = " + bucketSecret + "\n", share + "/README": "",
	}})
	all := s.site.Nodes()
	b := newBucket(t, s.lab, weed)
	owner, err := age.GenerateX25519Identity()
	must(t, err)
	for _, n := range all {
		must(t, n.Configure(func(c *lab.Config) {
			c.Args = append(c.Args, "--snapshot-schedule", "@every 50s", "--snapshot-retention", "2", "--snapshot-recipient", owner.Recipient().String(),
				"--snapshot-copy", share, "--snapshot-s3", b.url+"/shop", "--snapshot-s3-credentials", bucketKeys)
		}))
	}
	s.start(t, all...)
	s.awaitReady(t, 90*time.Second, all...)
	var newest string
	eventually(t, 30*time.Second, "a first snapshot", func(ctx context.Context) error { // by itself a new site would wait ten minutes with it
		out, err := all[0].Exec(ctx, "atoll", "snapshot", "save", "--name", "scheduled", "--recipient", owner.Recipient().String())
		newest = filepath.Base(strings.TrimSpace(out))
		return err
	})
	on(t, all[0], "atoll", "kubectl", "create", "secret", "generic", "hidden", "--from-literal=pin=4711")
	if !t.Run("the newest two are everywhere, and no older one", func(t *testing.T) { newest = s.awaitCopies(t, b, newest) }) {
		return
	}
	if !t.Run("a line that is cut is told, and made up for", func(t *testing.T) {
		must(t, s.site.CutWAN())
		wantStatus(t, 4*time.Minute, s.leader(t, all[0]), "snapshots are not copied to "+b.url)
		must(t, s.site.HealWAN())
		newest = s.awaitCopies(t, b, newest)
	}) {
		return
	}
	t.Run("the site comes back from the bucket", func(t *testing.T) {
		saved, err := b.curl(t.Context(), "/shop/"+newest)
		must(t, err)
		for _, n := range all {
			must(t, n.Blank(within(t, 60*time.Second, "the fire")))
		}
		n := all[0]
		must(t, n.PowerOn(within(t, 30*time.Second, "power")))
		must(t, n.WriteFile("/etc/saved.atollsnap", saved, 0o600))
		must(t, n.WriteFile("/etc/owner.key", []byte(owner.String()), 0o600))
		on(t, n, "atoll", "snapshot", "restore", "--key", "/etc/owner.key", "/etc/saved.atollsnap")
		s.start(t, n)
		s.awaitReady(t, 90*time.Second, n)
		if out := on(t, n, "atoll", "kubectl", "get", "secret", "hidden", "-o", "jsonpath={.data.pin}"); out != "NDcxMQ==" {
			t.Errorf("the secret is %q", out)
		}
	})
}

// awaitCopies waits until the bucket, the leader's folder and all boxes have the same two snapshots, both later than one, and returns the newer file's name.
func (s *shop) awaitCopies(t *testing.T, b bucket, after string) string {
	t.Helper()
	names := func(text string) []string {
		return slices.Sorted(slices.Values(regexp.MustCompile(`scheduled[\w-]*\.atollsnap`).FindAllString(text, -1)))
	}
	var kept []string
	eventually(t, 4*time.Minute, "two snapshots after "+after, func(ctx context.Context) error {
		list, err := b.curl(ctx, "")
		if err != nil {
			return err
		}
		if kept = names(string(list)); len(kept) != 2 || kept[0] <= after {
			return fmt.Errorf("the bucket has %v", kept)
		}
		if got := names(try(t, s.leader(t, s.site.Node(1)), "ls", share)); !slices.Equal(got, kept) {
			return fmt.Errorf("the folder has %v, the bucket %v", got, kept)
		}
		for _, n := range s.site.Nodes() {
			if got := names(try(t, n, "ls", "/var/lib/atoll/server/snapshots")); !slices.Equal(got, kept) {
				return fmt.Errorf("%s has %v, the bucket %v", n.Name(), got, kept)
			}
		}
		return nil
	})
	return kept[1]
}

// bucket is one of SeaweedFS at the far end of the site's line.
type bucket struct {
	url     string
	network string // as nsenter wants it
}

func newBucket(t *testing.T, l *lab.Lab, weed string) bucket {
	t.Helper()
	address, err := l.World()
	must(t, err)
	pid, err := l.WorldPID()
	must(t, err)
	b := bucket{url: "http://" + address.String() + ":8333/backups", network: fmt.Sprintf("--net=/proc/%d/ns/net", pid)}
	server := exec.CommandContext(t.Context(), "nsenter", b.network, weed, "server", "-s3", "-dir=.", "-ip="+address.String(), "-master.volumeSizeLimitMB=16", "-volume.max=32")
	server.Dir = t.TempDir()
	server.Env = []string{"AWS_ACCESS_KEY_ID=" + bucketID, "AWS_SECRET_ACCESS_KEY=" + bucketSecret}
	must(t, server.Start())
	t.Cleanup(func() { _ = server.Wait() })
	eventually(t, 60*time.Second, "the bucket", func(ctx context.Context) error {
		_, err := b.curl(ctx, "", "--request", "PUT")
		if err != nil && strings.Contains(err.Error(), "BucketAlready") { // a request that failed during the start has made it
			return nil
		}
		return err
	})
	if _, err := b.curl(t.Context(), "", "--user", bucketID+":wrong"); err == nil {
		t.Fatal("the storage checks no signatures: this shows nothing")
	}
	return b
}

// curl asks with a client that is not ours.
func (b bucket) curl(ctx context.Context, path string, flags ...string) ([]byte, error) {
	args := []string{b.network, "curl", "--silent", "--show-error", "--fail-with-body", "--noproxy", "*", b.url + path,
		"--aws-sigv4", "aws:amz:us-east-1:s3", "--user", bucketID + ":" + bucketSecret}
	out, err := exec.CommandContext(ctx, "nsenter", append(args, flags...)...).CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("%w: %s", err, out)
	}
	return out, nil
}
