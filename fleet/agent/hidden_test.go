package agent_test

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"go.yaml.in/yaml/v3"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/secrets"
)

// hide encrypts an object to the hub, as it is in Git.
func (s *shop) hide(text, keys string) map[string]any {
	s.t.Helper()
	out, err := secrets.Encrypt([]byte(text), []string{s.hub.Secrets.Recipient()}, keys, time.Now())
	if err != nil {
		s.t.Fatal(err)
	}
	var o map[string]any
	if err := yaml.Unmarshal(out, &o); err != nil {
		s.t.Fatal(err)
	}
	return o
}

func (s *shop) secret(namespace, name string) *corev1.Secret {
	s.t.Helper()
	o, err := s.api.kube.CoreV1().Secrets(namespace).Get(s.t.Context(), name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		s.t.Fatal(err)
	}
	return o
}

func TestSecretsAreOpenedOnTheSiteAlone(t *testing.T) {
	const hidden = "swordfish-${name}-99" // looks like a variable, and is none
	s := openShop(t, 1)
	ns := s.name
	b := bundle("pos", agenttest.Namespace(ns), s.hide("apiVersion: v1\nkind: Secret\nmetadata: {name: till, namespace: "+ns+"}\nstringData: {password: \""+hidden+"\"}\n", ""))
	s.applied(s.hub.Push(t, s.name, nil, b))
	if o := s.secret(ns, "till"); o == nil || string(o.Data["password"]) != hidden {
		t.Fatalf("applied: %v", o)
	}
	// What somebody changes by hand is put right with the secret, too.
	o := s.secret(ns, "till")
	o.Data["password"] = []byte("changed")
	if _, err := s.api.kube.CoreV1().Secrets(ns).Update(t.Context(), o, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	s.eventually("changed back", func() bool { return string(s.secret(ns, "till").Data["password"]) == hidden })
	// On the disk it is sealed.
	looked := 0
	err := filepath.WalkDir(s.boxes[0].dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		data, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if looked++; bytes.Contains(data, []byte("swordfish")) {
			t.Errorf("%s holds the secret", path)
		}
		return err
	})
	if err != nil || looked < 3 {
		t.Errorf("%d files, %v", looked, err)
	}
	// With the hub gone, a box that starts anew still has them.
	s.hub.Stop()
	s.boxes[0].stop()
	if err := s.api.kube.CoreV1().Secrets(ns).Delete(t.Context(), "till", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	s.start(s.boxes[0], 0)
	s.eventually("made again without a hub", func() bool { o := s.secret(ns, "till"); return o != nil && string(o.Data["password"]) == hidden })
}

// A site whose key for secrets is another one now asks for them again, and is told why nothing works until then.
func TestSecretsForAnotherKey(t *testing.T) {
	s := openShop(t, 1)
	ns := s.name
	s.applied(s.hub.Push(t, s.name, nil, bundle("base", agenttest.Namespace(ns))))
	own, err := s.hub.Store.Site(t.Context(), s.name)
	if err != nil {
		t.Fatal(err)
	}
	other, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	seal := func(to string) {
		t.Helper()
		if err := s.hub.Store.ChangeSite(t.Context(), s.name, func(known *enrol.Site) error { known.Seal = to; return nil }); err != nil {
			t.Fatal(err)
		}
	}
	seal(other.Recipient().String())
	d := s.hub.Push(t, s.name, nil, bundle("base", agenttest.Namespace(ns)), bundle("pos", s.hide("apiVersion: v1\nkind: Secret\nmetadata: {name: till, namespace: "+ns+"}\nstringData: {password: x}\n", "")))
	if st := s.await("pos", wire.StateFailed); !strings.Contains(st.Text, "another key") {
		t.Errorf("the site says: %s", st.Text)
	}
	seal(own.Seal)
	if err := s.hub.Listener.Poke(context.Background(), s.name, d.Generation); err != nil {
		t.Fatal(err)
	}
	s.await("pos", wire.StateHealthy)
}

// A hub that was started without its key for secrets has none to send. When it has the key again, sites get what they lack, and have not taken the release for
// bad meanwhile.
func TestSecretsThatComeLater(t *testing.T) {
	s := openShop(t, 1)
	s.applied(s.hub.Push(t, s.name, nil, judged(s.name, "yes")))
	s.hub.Shut(true)
	next := judged(s.name, "yes, and it has a secret")
	next.Objects = append(next.Objects, s.hide("apiVersion: v1\nkind: Secret\nmetadata: {name: till, namespace: "+s.name+"}\nstringData: {password: x}\n", ""))
	began, d := time.Now(), s.hub.Push(t, s.name, nil, next)
	if st := s.await("pos", wire.StateFailed); !strings.Contains(st.Text, "sent no secrets") {
		t.Errorf("the site says: %s", st.Text)
	}
	s.eventually("over the time that the app has", func() bool { return time.Since(began) > 3*next.Progress.Deadline })
	if st, _ := s.hub.State(s.name, "pos"); st.State != wire.StateFailed {
		t.Errorf("then the site says: %+v", st)
	}
	s.hub.Shut(false)
	if err := s.hub.Listener.Poke(t.Context(), s.name, d.Generation); err != nil {
		t.Fatal(err)
	}
	s.applied(d)
}

// An API that quotes what it refuses gives nothing away.
func TestRefusedSecretIsNotQuoted(t *testing.T) {
	s := openShop(t, 1)
	ns := s.name
	o := s.hide("{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: till, namespace: "+ns+"}, roleRef: {apiGroup: sesame-open-4711, kind: Role, name: x}}", "^apiGroup$")
	s.hub.Push(t, s.name, nil, bundle("pos", agenttest.Namespace(ns), o))
	st := s.await("pos", wire.StateFailed)
	if strings.Contains(st.Text, "sesame") || !strings.Contains(st.Text, "[secret]") {
		t.Errorf("the state quotes the secret: %s", st.Text)
	}
}

// A site that goes back to the release before has the secrets of that one, too.
func TestGoesBackWithItsSecrets(t *testing.T) {
	s := openShop(t, 1)
	ns := s.name
	text := func(password string) string {
		return "apiVersion: v1\nkind: Secret\nmetadata: {name: till, namespace: " + ns + "}\nstringData: {password: " + password + "}\n"
	}
	s.applied(s.hub.Push(t, s.name, nil, bundle("pos", agenttest.Namespace(ns), s.hide(text("of-the-good-one"), ""))))
	bad := bundle("pos", agenttest.Namespace(ns), s.hide(text("of-the-bad-one"), ""), agenttest.ConfigMap(ns, "till", nil))
	bad.Health = []wire.HealthRule{{Name: "never", CEL: &wire.CELRule{APIVersion: "v1", Kind: "ConfigMap", Namespace: ns, Name: "till", Healthy: "false", Failed: "true"}}}
	s.hub.Push(t, s.name, nil, bad)
	s.await("pos", wire.StateRolledBack)
	if o := s.secret(ns, "till"); string(o.Data["password"]) != "of-the-good-one" {
		t.Errorf("after going back: %s", o.Data["password"])
	}
}
