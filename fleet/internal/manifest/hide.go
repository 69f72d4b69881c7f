package manifest

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"reflect"
	"strconv"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/secrets"
)

// Placeholder stands for a hidden string.
const Placeholder = "hidden"

// secretValue is one value of a Secret, or an encrypted value of another kind of object.
type secretValue struct {
	path  string // such as /data/password
	value any
}

// replaceSecrets returns a copy of an object with other secret values, and without the metadata of sops. A Secret's
// values count even in clear text, because a site's variables or a chart's defaults may have filled them.
func replaceSecrets(object wire.Manifest, with func(secretValue) any) wire.Manifest {
	if object == nil {
		return nil
	}
	secrets.DropComments(object)
	isSecret, encrypted := isSecret(object), secrets.IsEncrypted(object)
	var walk func(path string, node any) any
	walk = func(path string, node any) any {
		text, _ := node.(string)
		inData := strings.HasPrefix(path, "/data/") || strings.HasPrefix(path, "/stringData/")
		if (isSecret && inData) || (encrypted && secrets.IsCipher(text)) {
			return with(secretValue{path, node})
		}
		switch node := node.(type) {
		case wire.Manifest:
			fields := make(wire.Manifest, len(node))
			for key, child := range node {
				if path != "" || key != secrets.Field {
					fields[key] = walk(path+"/"+key, child)
				}
			}
			return fields
		case []any:
			items := make([]any, len(node))
			for i, child := range node {
				items[i] = walk(path+"/"+strconv.Itoa(i), child)
			}
			return items
		}
		return node
	}
	copied, _ := walk("", object).(wire.Manifest)
	return copied
}

func isSecret(object wire.Manifest) bool {
	return object["kind"] == "Secret" && object["apiVersion"] == "v1"
}

// Hide returns an object with placeholders for its secret values, and their number. Each placeholder has the type and
// encoding that the API server demands.
func Hide(object wire.Manifest) (hidden wire.Manifest, count int) {
	hidden = replaceSecrets(object, func(v secretValue) any {
		count++
		cipher, _ := v.value.(string)
		text := Placeholder
		switch {
		case strings.HasSuffix(v.path, "/.dockerconfigjson"), strings.HasSuffix(v.path, "/.dockercfg"):
			text = "{}"
		case isSecret(object):
		case strings.HasSuffix(cipher, "type:bool]"):
			return false
		case strings.HasSuffix(cipher, "type:int]"), strings.HasSuffix(cipher, "type:float]"):
			return 1
		}
		if (isSecret(object) && strings.HasPrefix(v.path, "/data/")) || strings.HasPrefix(v.path, "/binaryData/") {
			return base64.StdEncoding.EncodeToString([]byte(text))
		}
		return text
	})
	return hidden, count
}

// Mask replaces the clear values of a Secret in place. Each becomes a keyed hash, so that a diff still shows which values
// differ, and nobody can test guesses without the key. Encrypted values stay.
func Mask(object wire.Manifest, key []byte) {
	if !isSecret(object) {
		return
	}
	metadata, _ := object["metadata"].(wire.Manifest)
	mask := func(field, name string, value any) any {
		if text, _ := value.(string); value == nil || secrets.IsCipher(text) {
			return value
		}
		hash := hmac.New(sha256.New, key)
		hash.Write(fmt.Appendf(nil, "%v/%v/%s=%v", metadata["namespace"], metadata["name"], name, value))
		text := fmt.Sprintf("%s-%x", Placeholder, hash.Sum(nil)[:6])
		if field == "data" {
			return base64.StdEncoding.EncodeToString([]byte(text))
		}
		return text
	}
	for _, field := range []string{"data", "stringData"} {
		values, isMap := object[field].(wire.Manifest)
		for name, value := range values {
			values[name] = mask(field, name, value)
		}
		if !isMap && object[field] != nil {
			object[field] = mask(field, "", object[field])
		}
	}
}

// hideBoth hides the secrets of two versions of an object, so that a diff still shows which of them differ.
func hideBoth(before, after wire.Manifest) (wire.Manifest, wire.Manifest) {
	old := map[string]any{}
	before = replaceSecrets(before, func(v secretValue) any {
		old[v.path] = v.value
		return "(hidden)"
	})
	after = replaceSecrets(after, func(v secretValue) any {
		if was, existed := old[v.path]; existed && !reflect.DeepEqual(was, v.value) {
			return "(hidden, changed)"
		}
		return "(hidden)"
	})
	return before, after
}
