package annotation_test

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/contract/annotation"
)

func blocks(findings []annotation.Finding) bool {
	return slices.ContainsFunc(findings, func(f annotation.Finding) bool { return f.Blocks })
}

func TestLetterCaseDoesNotChangeTheMeaning(t *testing.T) {
	keys := append(annotation.Supported(), "traefik.ingress.kubernetes.io/router.middlewares", "haproxy.org/allow-list",
		"nginx.ingress.kubernetes.io/auth-snippet", "nginx.ingress.kubernetes.io/canary")
	for _, key := range keys {
		prefix, name, _ := strings.Cut(key, "/")
		for _, written := range []string{strings.ToUpper(prefix) + "/" + name, prefix + "/" + strings.ToUpper(name)} {
			for _, value := range []string{"true", "10.0.0.0/8", "basic", "https://a.example/b", "/a", "7"} {
				want, wanted := annotation.Parse(map[string]string{key: value})
				got, found := annotation.Parse(map[string]string{written: value})
				if !reflect.DeepEqual(got, want) || blocks(found) != blocks(wanted) || len(found) == 0 || found[0].Key != written {
					t.Errorf("%s: %s gives %+v and %v, want %+v and %v", written, value, got, found, want, wanted)
				}
			}
		}
	}
}

func TestMisspeltRestrictions(t *testing.T) {
	for pairs, want := range map[string]bool{
		"n/Whitelist-Source-Range=10.0.0.0/8":                                     false,
		"n/Whitelist-Source-Range=10.0.0.0/8 n/whitelist-source-range=10.0.0.0/8": false,
		"n/Whitelist-Source-Range=10.0.0.0/8 n/whitelist-source-range=0.0.0.0/0":  true,
		"n/white-list-source-range=10.0.0.0/8":                                    true,
		"n/whitelistSourceRange=10.0.0.0/8":                                       true,
		"nginx.ingress.k8s.io/whitelist-source-range=10.0.0.0/8":                  true,
	} {
		_, found := annotation.Parse(expand(strings.Fields(pairs)...))
		if len(found) != 1 || blocks(found) != want ||
			!strings.Contains(found[0].Remedy, "nginx.ingress.kubernetes.io/whitelist-source-range") {
			t.Errorf("%s: got %+v, want the right spelling and Blocks %v", pairs, found, want)
		}
	}
}

func TestStatedDefaultsDoNotBlock(t *testing.T) {
	for pair, want := range map[string]bool{
		"n/proxy-ssl-verify=off":                        false,
		"n/proxy-ssl-verify=false":                      false,
		"n/proxy-ssl-verify-depth=1":                    false,
		"n/ssl-passthrough=False":                       false,
		"n/auth-tls-pass-certificate-to-upstream=false": false,
		"nginx.example.com/author=ann":                  false,
		"n/proxy-ssl-verify=on":                         true,
		"n/proxy-ssl-secret=off":                        true,
	} {
		if _, found := annotation.Parse(expand(pair)); blocks(found) != want {
			t.Errorf("%s: got %+v, want Blocks %v", pair, found, want)
		}
	}
}
