package agentpod_test

import (
	"encoding/base64"
	"errors"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/internal/agentpod"
	"github.com/atollhq/atoll/internal/versioned"
)

func TestTheTokenIsInTheSecretOnly(t *testing.T) {
	want := agentpod.Settings{Hub: "https://hub.example", Site: "s", Token: "the-token", Reach: "viewer", Proxy: "http://u:the-password@p", Replicas: 2}
	objects, err := agentpod.Manifests(want, "hub.example/agent:1")
	if err != nil {
		t.Fatal(err)
	}
	for _, o := range objects[1:] {
		if text, err := o.MarshalJSON(); err != nil || strings.Contains(string(text), "the-") {
			t.Errorf("%s: %v", text, err)
		}
	}
	encoded, _, _ := unstructured.NestedString(objects[0].Object, "data", "settings.json")
	data, err := base64.StdEncoding.DecodeString(encoded)
	if got, parseErr := agentpod.ParseSettings(data); errors.Join(err, parseErr) != nil || got != want {
		t.Errorf("%+v: %v, %v", got, err, parseErr)
	}
}

func TestSettingsOfANewerFormat(t *testing.T) {
	if _, err := agentpod.ParseSettings([]byte(`{"format":2,"hub":"h","site":"s"}`)); !errors.Is(err, versioned.ErrNewer) {
		t.Error(err)
	}
}

func FuzzParseSettings(f *testing.F) {
	f.Add([]byte(`{"format":1,"hub":"https://hub.example","site":"s","token":"t","reach":"admin","replicas":1}`))
	f.Add([]byte(`{"token":atollhub1.secret}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		s, err := agentpod.ParseSettings(data)
		if (err == nil && (s.Hub == "" || s.Site == "")) || (err != nil && strings.Contains(err.Error(), "atollhub1")) {
			t.Errorf("%+v: %v", s, err)
		}
	})
}
