package agent_test

import (
	"bytes"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/secrets"
)

// chart renders a chart as the hub does. The app has the variable lanes and a patch, and values.enc.yaml is encrypted.
func (s *shop) chart(template, values string) (wire.Bundle, []byte) {
	s.t.Helper()
	encrypted, err := secrets.Encrypt([]byte(values), []string{s.hub.Secrets.Recipient()}, ".*", time.Now())
	if err != nil {
		s.t.Fatal(err)
	}
	files := fstest.MapFS{}
	for name, text := range map[string]string{
		"fleet.yaml": "fleet: 1",
		"pos/app.yaml": "namespace: " + s.name + "\npath: chart\nvaluesFiles: [values.enc.yaml]\nvariables: {lanes: {type: int, default: 4}}\n" +
			"patches: [{patch: {kind: Secret, metadata: {name: db, labels: {patched: \"yes\"}}}}]",
		"pos/values.enc.yaml": string(encrypted), "pos/chart/Chart.yaml": "apiVersion: v2\nname: pos\nversion: 1.0.0",
		"pos/chart/templates/all.yaml": "apiVersion: v1\nkind: Secret\nmetadata: {name: db}\nstringData:\n" + template,
	} {
		files[name] = &fstest.MapFile{Data: []byte(text)}
	}
	_, result, findings := (&render.Renderer{Secrets: s.hub.Secrets.Open}).Check(s.t.Context(), files, []render.Site{{Name: s.name}}, render.Index{})
	if len(findings) > 0 {
		s.t.Fatal(findings)
	}
	data := result.Bundles[result.Variants[0].Digest]
	b, err := wire.DecodeBundle(data)
	if err != nil {
		s.t.Fatal(err)
	}
	return *b, data
}

func TestTakeoverKeepsAGeneratedPassword(t *testing.T) {
	s := openShop(t, 1)
	const template = "  password: {{ randAlphaNum 20 | quote }}\n  token: {{ .Values.token }}\n"
	s.create(s.manifest(`{apiVersion: v1, kind: Namespace, metadata: {name: NS}}`))
	s.create(s.manifest(`{apiVersion: v1, kind: Secret, metadata: {name: db, namespace: NS}, stringData: {password: from-helm}}`))
	for _, token := range []string{"first", "second"} {
		b, _ := s.chart(template, "token: "+token)
		s.applied(s.release(b))
		if data := s.secret(s.name, "db").Data; string(data["password"]) != "from-helm" || string(data["token"]) != token {
			t.Fatalf("after the %s release: %q", token, data)
		}
	}
}

func TestSiteRendersAChart(t *testing.T) {
	s := openShop(t, 2)
	const token = "to$${ken}-${lanes}"
	const first = `  password: {{ randAlphaNum 20 | upper | quote }}
  token: {{ .Values.token | quote }}
  script: "${HOME} has ${lanes} lanes"
  cluster: {{ dig "metadata" "name" "unseen" (lookup "v1" "Namespace" "" "kube-system") }}
  action: {{ ternary "upgrade" "install" .Release.IsUpgrade }}
`
	has := func(key string) string { return string(s.secret(s.name, "db").Data[key]) }
	b, data := s.chart(first, "token: "+token)
	s.applied(s.release(b))
	password := has("password")
	got := strings.Join([]string{has("token"), has("script"), has("cluster"), has("action"), s.secret(s.name, "db").Labels["patched"]}, "|")
	if got != token+"|${HOME} has 4 lanes|kube-system|install|yes" {
		t.Errorf("the site has %s", got)
	}
	if len(password) != 20 || strings.Contains(password, "XXXXXX") || bytes.Contains(data, []byte("ken}")) {
		t.Fatalf("the password is %q, or the bundle holds the token", password)
	}

	// The next version generates another value first, and another server applies it.
	s.boxes[0].stop()
	s.boxes[1].leads.Store(2)
	second, _ := s.chart("  admin: {{ randAlphaNum 20 | upper | quote }}\n"+first, "token: new")
	s.applied(s.release(second))
	admin := has("admin")
	if has("password") != password || admin == password || len(admin) != 20 || has("token")+has("action") != "newupgrade" {
		t.Fatalf("after the upgrade: %q", s.secret(s.name, "db").Data)
	}

	// The API server refuses this version at the site only, and quotes the password.
	bad, _ := s.chart(first, "token: bad")
	bad.Chart.Files[1].Text = "{{ $p := randAlphaNum 20 }}" + strings.Replace(bad.Chart.Files[1].Text, "randAlphaNum 20", "$p", 1) +
		"---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: x, labels: {a: \"?{{ $p }}\"}}}"
	bad.Progress.Deadline = time.Second
	s.reports(s.release(bad), wire.StateRolledBack, `"?[secret]"`)
	if has("password") != password || has("admin") != admin || has("token") != "new" {
		t.Errorf("after the rollback: %q", s.secret(s.name, "db").Data)
	}

	s.release()
	s.eventually("the app and its stored releases are gone", func() bool {
		stored, err := s.api.kube.CoreV1().Secrets("kube-system").List(t.Context(), metav1.ListOptions{LabelSelector: "fleet.atoll.dev/release-of=pos"})
		_, known := s.hub.State(s.name, "pos")
		return err == nil && len(stored.Items) == 0 && !known && s.secret(s.name, "db") == nil
	})
	s.applied(s.release(b))
	if has("password") != password {
		t.Error("a reinstalled app has another password than the volume that it left")
	}
}
