package retire

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/contract/retired"
	"github.com/atollhq/atoll/pkg/config"
)

func TestEachFlagOverridesOnlyItsOwnChecks(t *testing.T) {
	var f facts
	f.Pods = []corev1.Pod{{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "bare"}, Spec: corev1.PodSpec{NodeName: "n1"}}}
	f.Quorum, f.Objections, f.SoleCopies = []string{"no quorum"}, []string{"no room"}, []string{"shop/sole"}
	f.LocalClaims, f.unreachable = []string{"shop/local"}, errors.New("no route")
	for flags := range 8 {
		r := Request{Node: "n1", Force: flags&1 != 0, AbandonVolumes: flags&2 != 0, Unreachable: flags&4 != 0}
		notes, err := f.check(r)
		for text, overridden := range map[string]bool{
			"no quorum": false, "no room": r.Force, "shop/bare": r.Force,
			"shop/sole": r.AbandonVolumes, "shop/local": r.AbandonVolumes, "no route": r.Unreachable,
		} {
			if err == nil || strings.Contains(err.Error(), text) == overridden || strings.Contains(strings.Join(notes, "\n"), text) != overridden {
				t.Errorf("%+v, about %q: notes %q, error %v", r, text, notes, err)
			}
		}
	}
}

type brokenTPM struct{ encrypted bool }

func (k brokenTPM) Encrypted() bool { return k.encrypted }
func (brokenTPM) Destroy() error    { return errors.New("no TPM") }

func TestLeaveAndWipe(t *testing.T) {
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	files := map[string][2]string{ // before and after
		"server/tls/ca.key": {"secret"}, "agent/cred/node-password": {"secret"}, "token": {"secret"},
		"storage/data": {"sales", "sales"},
		"env":          {"ATOLL_TOKEN=\"secret\"\nATOLL_TOKEN_FILE=/t\nexport ATOLL_HUB_TOKEN=secret", "ATOLL_TOKEN_FILE=/t\n"},
		"config.yaml":  {"token: >-\n  secret\ndata-dir: /d\n\"agent-token\": secret\n", "data-dir: /d\n"},
	}
	for name, text := range files {
		if err := errors.Join(os.MkdirAll(filepath.Dir(in(name)), 0o700), os.WriteFile(in(name), []byte(text[0]), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	_, askErr := Leave(dir, brokenTPM{}, false)
	_, destroyErr := Leave(dir, brokenTPM{encrypted: true}, true)
	if _, left := Marked(dir); left || askErr != nil || destroyErr == nil {
		t.Fatalf("after a question (%v) and a failure (%v), the node has left: %t", askErr, destroyErr, left)
	}
	if r, leaving := Status(dir); leaving {
		t.Fatalf("a node that has not left reports %+v", r)
	}
	for range 2 {
		_, err := Leave(dir, brokenTPM{}, true)
		err = errors.Join(err, Wipe(config.Config{DataDir: dir, TokenFile: in("token")}, []string{in("env"), in("config.yaml"), in("absent")}))
		if keys, _ := Marked(dir); err != nil || keys != retired.Deleted {
			t.Fatalf("keys %q, %v", keys, err)
		}
	}
	if r, leaving := Status(dir); !leaving || r.Healthy || !strings.Contains(r.Problems[0].Text, "not erasure") {
		t.Errorf("a node that has left reports %+v", r)
	}
	for name, text := range files {
		if got, err := os.ReadFile(in(name)); string(got) != text[1] {
			t.Errorf("%s holds %q, %v", name, got, err)
		}
	}
}

func FuzzRecord(f *testing.F) {
	f.Add("")
	f.Add(`[{"format":1,"uid":"a"}]`)
	f.Add("[" + strings.Repeat("{},", 200) + "{}]")
	f.Fuzz(func(t *testing.T, text string) {
		once, err := retired.Append(text, retired.Node{UID: "new"})
		if err != nil {
			return
		}
		twice, appendErr := retired.Append(once, retired.Node{UID: "new"})
		nodes, err := retired.Parse(twice)
		if err := errors.Join(appendErr, err); err != nil || once != twice || len(nodes) == 0 || len(nodes) > 100 {
			t.Errorf("%d nodes in %s, %v", len(nodes), twice, err)
		}
	})
}
