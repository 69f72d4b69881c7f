package fleet_test

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/atollhq/atoll/pkg/network/porttest"
	releases "github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const secondFixtures = "../compat/testdata/" + string(releases.V02)

// TestRecordImageStore keeps the backup of a hub of the second release. The shop's images are too large for a fixture.
func TestRecordImageStore(t *testing.T) {
	tier.Manual(t, "ATOLL_RECORD")
	h := newHub(t, porttest.Reserve(t).String())
	h.binary, h.listen = releases.V02.Binary(t), h.address
	h.start()
	w := newWorktree(h, "ann")
	w.pushImage("shop/db:1", "db", []byte("the database's program"))
	h.atoll("hub", "backup", "--data-dir", h.dir, "--to", secondFixtures+"/images.backup")
}

// TestRecordSecondRelease has the second release's binary write the formats that it added.
func TestRecordSecondRelease(t *testing.T) {
	tier.Manual(t, "ATOLL_RECORD")
	options := shopOptions{binary: releases.V02.Binary(t), noChecks: true, plainDisks: true}
	s := openShop(t, options)
	s.openOffice(options)
	s.backUpReceipts()
	s.recordFixtures()
}

// TestRecordObjects keeps the whole datastore of a killed server of 0.6, with objects of more kinds than a shop needs.
func TestRecordObjects(t *testing.T) {
	tier.Manual(t, "ATOLL_RECORD")
	options := shopOptions{binary: releases.V06.Binary(t), oneNode: true, plainDisks: true}
	s := openShop(t, options)
	s.openOffice(options)
	n := s.nodes[0]
	objects, err := os.ReadFile("testdata/objects.yaml")
	noError(t, err)
	applyOn(t, n, string(objects))
	s.on(n, "backup", "now")
	s.on(n, "kubectl", "create", "configmap", "last-write", "--from-literal", "text=acknowledged")
	s.kill(n)
	noError(t, n.PowerOn(t.Context()))
	data, err := n.HostPath("/var/lib/atoll")
	noError(t, err)
	pack := exec.CommandContext(t.Context(), "tar", "c", "--sparse", "--owner=0", "--group=0", "--numeric-owner", "--sort=name",
		"--exclude=*.tmp", "--exclude=reserve", "-I", "zstd -19 --long", "-f", "../compat/testdata/"+string(releases.V06)+"/datastore.tar.zst",
		"-C", data, "server/db", "server/cred/encryption-config.json", "agent/etc/kubernetes.json")
	if text, err := pack.CombinedOutput(); err != nil {
		t.Errorf("pack the datastore: %v\n%s", err, text)
	}
}

// recordFixtures keeps what the second release has stored at the hub and on one server, while a release waits.
func (s *shop) recordFixtures() {
	s.t.Helper()
	out, n := s.t.TempDir(), s.nodes[0]
	s.hub.atoll("fleet", "user", "grant", "system:admin", "--sessions", "shell", "--role", "admin")
	s.on(n, "hold", "--reason", "stocktaking")
	s.hub.kubectl("create", "-f", write(s.t,
		"apiVersion: fleet.atoll.dev/v1alpha1\nkind: Window\nmetadata: {name: christmas}\nspec: {kind: Freeze}\n"))
	s.work.commit("Prices", map[string]string{
		"apps/prices/app.yaml": "namespace: default\n", "apps/prices/prices.yaml": configMap("prices", "one"),
	})
	s.release = s.work.push()
	eventually(s.t, time.Minute, "the staged prices", func() error {
		site, err := s.atHub()
		if err == nil && site.Status.Apps.Staged == 0 {
			err = fmt.Errorf("the apps are %+v", site.Status.Apps)
		}
		return err
	})
	eventually(s.t, time.Minute, "a shell through the hub", func() error {
		_, err := s.hub.ask("fleet", "ssh", shopName+"/"+n.Hostname(), "--reason", "a fixture", "--", "echo", "recorded-shell")
		return err
	})

	s.hub.atoll("hub", "backup", "--data-dir", s.hub.dir, "--skip-images", "--to", filepath.Join(out, "hub.backup"))
	secrets := s.on(n, "kubectl", "-n", "kube-system", "get", "secrets", "-o", "json")
	noError(s.t, os.WriteFile(filepath.Join(out, "secrets.json"), []byte(secrets), 0o600))
	recordDatastore(s.t, n, filepath.Join(out, "datastore"))
	// Only the office's node has logs in its spool.
	name := s.on(n, "kubectl", "-n", "shop", "get", "pod", "office-0", "-o", "jsonpath={.spec.nodeName}")
	_, office, err := s.lab.Find(s.site.Name() + "/" + strings.TrimSpace(name))
	noError(s.t, err)
	data, err := office.HostPath("/var/lib/atoll")
	noError(s.t, err)
	eventually(s.t, 2*time.Minute, "a record in the spool of logs", func() error {
		if records, _ := filepath.Glob(data + "/agent/telemetry/logs/*-*-*"); len(records) == 0 {
			return os.ErrNotExist
		}
		return nil
	})
	pack := exec.CommandContext(s.t.Context(), "../compat/pack-shop", out, data, s.hub.dir, s.key, secondFixtures+"/shop.tar.zst")
	if text, err := pack.CombinedOutput(); err != nil {
		s.t.Errorf("pack the fixtures: %v\n%s", err, text)
	}

	s.hub.kubectl("delete", "window", "christmas")
	s.on(n, "resume")
}

// recordDatastore writes each of atoll's own keys to a file. The first release's fixtures have a whole datastore.
func recordDatastore(t *testing.T, n *lab.Node, dir string) {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///datastore", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return n.Dial(ctx, "unix", "/run/atoll/kine.sock")
		}))
	noError(t, err)
	defer func() { _ = conn.Close() }()
	all, err := etcdserverpb.NewKVClient(conn).Range(t.Context(),
		&etcdserverpb.RangeRequest{Key: []byte("/atoll/"), RangeEnd: []byte("/atoll0")})
	noError(t, err)
	noError(t, os.Mkdir(dir, 0o700))
	for _, kv := range all.Kvs {
		noError(t, os.WriteFile(filepath.Join(dir, url.PathEscape(string(kv.Key))), kv.Value, 0o600))
	}
}
