package controller

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/atollhq/atoll/internal/contract/settings"
)

func TestDecide(t *testing.T) {
	ntp := func(server string) settings.Spec { return settings.Spec{NTP: settings.NTP{Servers: []string{server}}} }
	waiting := ntp("new")
	waiting.Proxy = &settings.Proxy{URL: "http://proxy", SecretRef: &settings.SecretRef{Name: "missing"}}
	var published settings.Document
	var current status
	for _, step := range []struct {
		name       string
		spec       settings.Spec
		unusable   error
		inForce    string
		conditions string
	}{
		{"valid", ntp("first"), nil, "first", "Ready=True"},
		{"invalid", ntp("not a host"), nil, "first", "Ready=False Stalled=True"},
		{"a missing Secret", waiting, nil, "first", "Ready=False Reconciling=True"},
		{"valid but unusable", ntp("second"), errors.New("no hub"), "second", "Ready=False Reconciling=True"},
		{"usable again", ntp("second"), nil, "second", "Ready=True"},
	} {
		o := &object{Spec: step.spec, Status: current}
		next, problems := decide(published, input{object: o}, settings.Cluster{})
		published, current = next, statusFor(o, problems, step.unusable)
		var conditions []string
		for _, c := range current.Conditions {
			conditions = append(conditions, fmt.Sprintf("%s=%s", c.Type, c.Status))
		}
		if got := strings.Join(conditions, " "); got != step.conditions || len(next.Refused) != len(problems) ||
			next.Accepted.Spec.NTP.Servers[0] != step.inForce {
			t.Errorf("%s: %s with %+v", step.name, got, next)
		}
	}
	published.CoreDNS = map[string]string{"a.server": "small"}
	next, _ := decide(published, input{coreDNS: map[string]string{"a.server": strings.Repeat("x", maxCoreDNSBytes)}}, settings.Cluster{})
	if next.Accepted.Spec.NTP.Servers != nil || next.CoreDNS["a.server"] != "small" || len(next.Refused) != 1 {
		t.Errorf("without the object and with a huge ConfigMap: %+v, %v", next.Accepted, next.Refused)
	}
}

func TestBackupsWithAnExternalDatastoreAreReported(t *testing.T) {
	owner, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	o := &object{Spec: settings.Spec{
		NTP: settings.NTP{Servers: []string{"time"}}, Backups: &settings.Backups{Recipients: []string{owner.Recipient().String()}},
	}}
	if next, _ := decide(settings.Document{}, input{object: o}, settings.Cluster{}); len(next.Refused) > 0 {
		t.Errorf("with the embedded datastore: %v", next.Refused)
	}
	next, _ := decide(settings.Document{}, input{object: o}, settings.Cluster{ExternalDatastore: true})
	if len(next.Refused) != 1 || !strings.Contains(next.Refused[0].Text, "nothing is backed up") || len(next.Accepted.Spec.NTP.Servers) != 1 {
		t.Errorf("with an external datastore: %v, and in force %+v", next.Refused, next.Accepted.Spec)
	}
}
