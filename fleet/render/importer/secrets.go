package importer

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
)

var login = regexp.MustCompile(`://[^/@\s]+@`)

func withoutLogin(url string) string { return login.ReplaceAllString(url, "://") }

// withholdSecrets removes what a message must not show. A placeholder instead might be deployed as a password.
func (t *translation) withholdSecrets(a *app) {
	a.Chart.Repository = withoutLogin(a.Chart.Repository)
	if t.IsSecret == nil { // an import has taken them out of the files
		return
	}
	t.withholdValues(a.Values, "values")
	a.Patches = slices.DeleteFunc(a.Patches, func(p patch) bool {
		secret := p.Patch != "" && (p.Target["kind"] == "Secret" || t.holdsSecret("", parse([]byte(p.Patch))))
		if secret {
			t.todo(SecretElsewhere, "a patch is not shown, because it seems to hold a secret")
		}
		return secret
	})
}

func (t *translation) withholdValues(values Tree, at string) {
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if inner, ok := values[key].(Tree); ok {
			t.withholdValues(inner, at+"."+key)
		} else if t.holdsSecret(key, values[key]) {
			delete(values, key)
			t.todo(SecretValue, "%s.%s is not shown, because it seems to hold a secret", at, key)
		}
	}
}

func (t *translation) holdsSecret(key string, value any) bool {
	switch x := value.(type) {
	case nil:
		return false
	case []any:
		return slices.ContainsFunc(x, func(item any) bool { return t.holdsSecret(key, item) })
	case Tree:
		for key, inner := range x {
			if key == "value" { // of an environment variable, or of a JSON patch
				key = get[string](x, "name") + get[string](x, "path")
			}
			if (x["kind"] == "Secret" && (key == "data" || key == "stringData")) || t.holdsSecret(key, inner) {
				return true
			}
		}
		return false
	}
	return login.MatchString(fmt.Sprint(value)) || t.IsSecret(key, fmt.Sprint(value))
}
