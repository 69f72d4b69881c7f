package retire

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/internal/contract/retired"
	"github.com/atollhq/atoll/pkg/config"
)

// site parses pods of the form "NAME NODE KIND STATE [CLAIM]". Node n1 retires.
func site(pods ...string) facts {
	f := facts{node: &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1"}}}
	for _, line := range pods {
		w := strings.Fields(line)
		p := corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: w[0], UID: types.UID(w[0])}, Spec: corev1.PodSpec{NodeName: w[1]}}
		p.OwnerReferences = []metav1.OwnerReference{{Kind: w[2], Name: "app", Controller: new(w[2] != "-")}}
		if w[3] == "ready" {
			p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
		}
		for _, claim := range w[4:] {
			source := corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim}}
			p.Spec.Volumes = append(p.Spec.Volumes, corev1.Volume{VolumeSource: source})
		}
		f.Pods = append(f.Pods, p)
	}
	return f
}

func TestDrainKeepsAppsUp(t *testing.T) {
	both := site("a n1 ReplicaSet ready", "b n1 ReplicaSet ready")
	sharing := site("a n1 ReplicaSet ready data", "b n1 ReplicaSet ready data")
	stranded := site("a n1 StatefulSet ready local")
	stranded.localClaims = []string{"shop/local"}
	for name, row := range map[string]struct {
		before, now  facts
		evict        string
		force, waits bool
	}{
		"one replica at a time":           {before: both, now: both, evict: "a"},
		"no replacement yet":              {before: both, now: site("b n1 ReplicaSet ready"), waits: true},
		"the replacement is ready":        {before: both, now: site("b n1 ReplicaSet ready", "c n2 ReplicaSet ready"), evict: "b"},
		"the last replacement starts":     {before: both, now: site("c n2 ReplicaSet ready", "d n2 ReplicaSet no"), waits: true},
		"pods of one claim":               {before: sharing, now: sharing, evict: "ab"},
		"an app that was broken":          {before: site("a n1 ReplicaSet no"), now: site("b n2 ReplicaSet no")},
		"a Job that has finished":         {before: site("a n1 Job ready"), now: site()},
		"an abandoned volume":             {before: stranded, now: site()},
		"DaemonSets and static pods":      {before: site(), now: site("a n1 DaemonSet ready", "b n1 Node ready")},
		"forced":                          {before: both, now: both, force: true, evict: "ab"},
		"forced, with a pod that returns": {before: both, now: site("c n1 ReplicaSet ready"), force: true},
	} {
		pods, waits := row.now.planDrain(row.before.baseline(), row.force)
		evict := ""
		for _, p := range pods {
			evict += p.Name
		}
		if evict != row.evict || len(waits) > 0 != row.waits {
			t.Errorf("%s: evicts %q and waits for %q", name, evict, waits)
		}
	}
}

func TestEachFlagOverridesOnlyItsOwnChecks(t *testing.T) {
	f := site("bare n1 - ready")
	f.Quorum, f.Objections, f.SoleCopies = []string{"no quorum"}, []string{"no room"}, []string{"shop/sole"}
	f.localClaims, f.unreachable = []string{"shop/local"}, errors.New("no route")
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
