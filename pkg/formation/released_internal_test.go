package formation

import (
	"encoding/hex"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/atollhq/atoll/internal/needtest"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// tests/compat/record runs this file in the first release's source, to confirm that these are the release's values.
func TestReleasedVectors(t *testing.T) {
	b := &Box{BoxConfig: BoxConfig{DataDir: t.TempDir()}}
	key := pki.PathsIn(b.DataDir).ServerCA.Key
	if err := os.MkdirAll(filepath.Dir(key), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(key, []byte("the bytes of a CA's key\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	renewal, err := RenewalKey(b.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range []struct{ name, got, want string }{
		{"site proof", hex.EncodeToString(b.siteProof("asker", "asked")),
			"bda53788b5ce816d8572bf9875ad5168f1f37f8df569e0d108f8429925cd1221"},
		{"renewal key", hex.EncodeToString(renewal),
			"5cf97f4a2e0835304d0f01e15f62810a00c79578073698fd3be31b68a102652e"},
		{"node password", hashPassword([]byte("salt"), "password"),
			"13601bda4ea78e55a07b98866d2be6be0744e3866f13c00c811cab608a28f322"},
	} {
		if v.got != v.want {
			t.Errorf("%s is %s, and was %s in the release", v.name, v.got, v.want)
		}
	}
}

func TestReleasedClusterFile(t *testing.T) {
	a := &Agent{AgentConfig: AgentConfig{DataDir: t.TempDir()}}
	needtest.Tools(t, "zstd")
	tar := exec.Command("tar", "xf", "../../tests/compat/testdata/fixtures.tar.zst", "-C", a.DataDir, "--strip-components=2", "./agent")
	if out, err := tar.CombinedOutput(); err != nil {
		t.Fatalf("unpack the fixtures: %v\n%s", err, out)
	}
	c, err := a.load()
	got := fmt.Sprint(c.ClusterCIDRs, c.ServiceCIDRs, c.ClusterDNS, c.Domain, len(c.APIServers), c.FlannelBackend)
	if want := "[10.42.0.0/16] [10.43.0.0/16] [10.43.0.10]cluster.local1vxlan"; err != nil || got != want {
		t.Errorf("cluster.json reads as %s, %v; want %s", got, err, want)
	}
}
