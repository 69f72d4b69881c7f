package settings_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/contract/settings"
)

func TestBrokerURLs(t *testing.T) {
	for url, want := range map[string]string{
		"mqtts://192.168.1.10":       "192.168.1.10:8883 true",
		"mqtt://broker.example":      "broker.example:1883 false",
		"mqtts://[fd00::1]:9":        "[fd00::1]:9 true",
		"":                           "",
		"192.168.1.10:1883":          "",
		"tcp://192.168.1.10":         "",
		"mqtt://":                    "",
		"mqtt://broker:0":            "",
		"mqtt://broker/sales":        "",
		"mqtt://till:hunter2@broker": "",
	} {
		address, useTLS, _ := settings.Broker{URL: url}.Address()
		problems := settings.Spec{MQTT: &settings.MQTT{URL: url}}.Validate()
		if valid := want != ""; valid != (len(problems) == 0) || (valid && fmt.Sprint(address, " ", useTLS) != want) {
			t.Errorf("%q gives %s, %t, %v", url, address, useTLS, problems)
		}
		if strings.Contains(fmt.Sprint(problems), "hunter2") {
			t.Errorf("the password is quoted: %v", problems)
		}
	}
}

func TestTopicFilters(t *testing.T) {
	for filter, valid := range map[string]bool{
		"#": true, "+": true, "sales/#": true, "/a//+/b": true, "kühlung/tür 1": true, "a/$b": true,
		"": false, "a/*": false, "a#": false, "a/#/b": false, "a+/b": false, "$SYS/#": false, "$share/g/a": false, "a\n": false,
	} {
		spec := settings.Spec{MQTT: &settings.MQTT{URL: "mqtt://b", Forward: settings.MQTTForward{Topics: []string{filter}}}}
		if problems := spec.Validate(); valid != (len(problems) == 0) {
			t.Errorf("%q gives %v", filter, problems)
		}
	}
}

func TestTheBrokersSecret(t *testing.T) {
	spec := settings.Spec{MQTT: &settings.MQTT{URL: "mqtts://b", SecretRef: &settings.SecretRef{Name: "login"}}}
	if names := spec.SecretNames(); !slices.Equal(names, []string{"login"}) {
		t.Errorf("Secrets: %v", names)
	}
	for _, row := range []struct{ password, ca, problem string }{
		{"hunter2", "", ""},
		{"", "", "password is missing"},
		{"hunter2\n", "", "line break"},
		{"hunter2", "text", "ca.crt is not a complete PEM certificate"},
	} {
		data := map[string][]byte{"username": []byte("atoll"), "password": []byte(row.password), "ca.crt": []byte(row.ca)}
		resolved, problems := spec.Resolve(settings.Cluster{}, settings.Secrets{"login": data})
		if (row.problem == "") != (len(problems) == 0) || !strings.Contains(fmt.Sprint(problems), row.problem) {
			t.Errorf("%q gives %v", row, problems)
		}
		if b := resolved.Broker; b.URL != "mqtts://b" || b.Login.Password != row.password || strings.Contains(fmt.Sprint(b), "hunter2") {
			t.Errorf("%q gives the broker %v", row, b)
		}
	}
}
