package settings_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/contract/settings"
)

func trusting(text string) settings.Spec {
	return settings.Spec{Ingress: settings.Ingress{TrustedProxies: []string{text}}}
}

func TestTrustedProxies(t *testing.T) {
	for text, want := range map[string]string{
		"192.168.1.2": "[192.168.1.2/32]", "192.168.1.0/28": "[192.168.1.0/28]", "fd00::2": "[fd00::2/128]",
	} {
		spec := trusting(text)
		got, problems := fmt.Sprint(spec.Ingress.TrustedRanges()), spec.Validate()
		if got != want || problems != nil {
			t.Errorf("%q gives %s, %v", text, got, problems)
		}
	}
	for text, remedy := range map[string]string{
		"": "one per entry", "proxy.example": "one per entry", "10.0.0.1,10.0.0.2": "one per entry",
		"fe80::1%eth0": "one per entry", "0.0.0.0/0": "only the addresses", "::/0": "only the addresses",
		"::ffff:10.0.0.1": "the IPv4 address", "10.0.0.5/8": "10.0.0.5 for one proxy, or 10.0.0.0/8",
	} {
		problems := trusting(text).Validate()
		if len(problems) != 1 || !strings.Contains(problems[0].Remedy, remedy) ||
			!strings.HasPrefix(problems[0].String(), "spec.ingress.trustedProxies.0: ") {
			t.Errorf("%q gives %v", text, problems)
		}
	}
}

func FuzzTrustedProxies(f *testing.F) {
	for _, seed := range []string{"10.0.0.1", "10.0.0.0/8", "::/0", "fe80::1%eth0"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		spec := trusting(text)
		ranges := spec.Ingress.TrustedRanges()
		if len(ranges)+len(spec.Validate()) != 1 || (len(ranges) == 1 && ranges[0].Bits() <= 0) {
			t.Errorf("%q gives %v, %v", text, ranges, spec.Validate())
		}
	})
}
