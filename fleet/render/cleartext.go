package render

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/substitute"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

var (
	// secretWord is part of the key of a value that may be secret.
	secretWord = regexp.MustCompile(`(?i)pass|secret|token|key|credential|auth|cert|crt|dsn|private`)
	// secretKey is the whole key of a value that is secret, unless referenceKey says that the value only names a secret.
	secretKey    = regexp.MustCompile(`(?i)(password|passwd|passphrase|(^|[._-])pass|secret|token|(api|secret|private|access|license|encryption)[._-]?key|tls\.key)$`)
	referenceKey = regexp.MustCompile(`(?i)existing|(tls|pull|cert|certs|config)[._-]?secret$`)
	// notSecret matches switches, references to a variable, and paths.
	notSecret = regexp.MustCompile(`(?i)^(true|false|yes|no|on|off|0|1|none|null|enabled|disabled|(\$+\{\w+\})+|\$\(\w+\)|(/[\w.-]+){2,})$`)
	// objectName matches what looks like the name of a Secret: words with dashes.
	objectName = regexp.MustCompile(`^[a-z]+[0-9]?([.-][a-z]+[0-9]?)+$`)
)

// exposure is a place in an object where a secret would stand: a key of a Secret, or an environment variable named like one.
type exposure struct {
	at          []string
	name, value string
	env         bool
}

// exposures returns the places that hold a value in clear text.
func exposures(o *object) []exposure {
	return slices.DeleteFunc(secretPlaces(o), func(e exposure) bool {
		return e.value == "" || notSecret.MatchString(e.value) || (secrets.IsEncrypted(o.data) && secrets.IsCipher(e.value))
	})
}

func secretPlaces(o *object) []exposure {
	var all []exposure
	if o.kind() == "Secret" && o.data["apiVersion"] == "v1" {
		for _, field := range []string{"data", "stringData"} {
			entries, _ := o.data[field].(wire.Manifest)
			for _, key := range slices.Sorted(maps.Keys(entries)) {
				value, _ := entries[key].(string)
				if plain, err := base64.StdEncoding.DecodeString(value); err == nil && field == "data" {
					value = string(plain)
				}
				all = append(all, exposure{at: []string{field, key}, name: key, value: value})
			}
		}
	}
	if o.kind() != "CustomResourceDefinition" {
		eachText(o.data, nil, func(at []string, value string) {
			if n := len(at); n > 2 && at[n-1] == "value" && at[n-3] == "env" {
				name := textAt(dryrun.At(o.data, at[:n-1]), "name")
				if isSecretEnv(name, value) {
					all = append(all, exposure{at: slices.Clone(at), name: name, value: value, env: true})
				}
			}
		})
	}
	return all
}

func isSecretEnv(name, value string) bool {
	reference := secretAtEnd.MatchString(name) && objectName.MatchString(value)
	return secretName.MatchString(name) && !reference
}

// eachText visits the strings and numbers of a tree.
func eachText(node any, at []string, visit func(at []string, value string)) {
	switch x := node.(type) {
	case wire.Manifest:
		for _, key := range slices.Sorted(maps.Keys(x)) {
			eachText(x[key], append(at, key), visit)
		}
	case []any:
		for i, item := range x {
			eachText(item, append(at, strconv.Itoa(i)), visit)
		}
	case string:
		visit(at, x)
	case json.Number:
		visit(at, x.String())
	}
}

func (v *variant) allowsClearText(o *object) bool {
	return o.annotation(ClearTextAnnotation) == "allowed" || allowed(v.app.Allow.ClearText, o)
}

// scanVariant refuses the secrets that the user wrote in clear text: in manifests, or in the values of a chart.
func (w *work) scanVariant(v *variant) {
	if len(v.computedSecrets()) > 0 {
		return // the variant is refused, and its objects hold a sample
	}
	secret := v.app.SecretVariables()
	for _, o := range v.all() {
		if v.allowsClearText(o) {
			continue
		}
		allow := fmt.Sprintf("; if it is no secret, add %s to %s", allowEntry("clearText", o.allowKey()), v.app.File)
		checkPlaceholders(o, allow)
		for _, e := range exposures(o) {
			switch {
			case substitute.Uses(e.value, secret): // such as a URL with a password; checkSecretVariables judges the place
			case v.app.Engine == repo.Helm:
				w.scanChartExposure(v, o, e, allow)
			case !e.env && secrets.HoldsCiphertext(e.value):
				w.add(o.finding(e.at, strayCiphertext, strayCiphertextHint+allow))
			case e.env:
				w.add(o.finding(e.at, e.name+" looks like a secret in clear text", "take it from a Secret with valueFrom"+allow))
			default:
				w.add(o.finding(e.at, "a Secret in clear text", encryptHint+allow))
			}
		}
	}
}

// scanChartExposure traces a chart's Secret back to the user's values. What the chart makes of its own is not the user's to
// encrypt; a default password is a hazard.
func (w *work) scanChartExposure(v *variant, o *object, e exposure, allow string) {
	isSecret := func(at []string, value string) bool {
		key := ""
		if len(at) > 0 {
			key = at[len(at)-1]
		}
		if value == "" || notSecret.MatchString(value) || referenceKey.MatchString(key) {
			return false
		}
		if value == e.value {
			return secretKey.MatchString(key) || secretKey.MatchString(e.name)
		}
		return len(value) > 3 && secretKey.MatchString(key) && strings.Contains(e.value, value)
	}
	found := false
	for _, l := range v.helm.values {
		eachText(l.tree(), nil, func(at []string, value string) {
			if isSecret(at, value) {
				found = true
				w.add(l.finding(at, fmt.Sprintf("is a secret in clear text: the chart puts it into %s", o.id()),
					"move it to a values file that sops encrypts to the hub, or leave it out if the chart generates one"+allow))
			}
		})
	}
	eachText(valuesLayer{json: v.helm.defaults}.tree(), nil, func(at []string, value string) {
		if !found && value == e.value && isSecret(at, value) {
			o.refuseIfNew(repo.Finding{
				File: v.app.File, Text: fmt.Sprintf("%s has the chart's default for %s, which everybody can look up", o.id(), strings.Join(at, ".")),
				Try: "set it in an encrypted values file" + allow,
			}, e.at)
		}
	})
}
