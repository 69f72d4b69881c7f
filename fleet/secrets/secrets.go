// Package secrets keeps secrets of a fleet readable by those alone that they are meant for.
//
// In Git a secret is an object that sops has encrypted to the hub's age key: keys in the clear, values as ENC[...], and the key of the values
// in the object's field "sops". So it is in bundles too, which many sites share and any of them may fetch: nobody but the hub can read it there. The
// hub opens it twice, in memory alone: when a commit is checked, and when a site asks what it is to run. For the site it seals the values to the
// age key that the site has made and that never leaves it. The sealed document names the site and the bundle, and is part of what the hub signs
// for that site.
//
// Every value is authenticated with its place in the object, as sops does it (AES-256 in GCM). sops' sum over the whole file is not looked at: it
// protects from whoever can change the file without being able to encrypt, and the hub's key to encrypt with is public.
package secrets

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Field is where sops keeps what it needs of an object.
const Field = "sops"

// Limits of what is taken from outside.
const (
	maxStanza = 64 << 10 // of an encrypted key
	keyBytes  = 32
)

// Value is one decrypted value. It is a secret: it is never written to disk or to a log.
type Value struct {
	Object int      `json:"o"` // index in the bundle; negative for a value from elsewhere
	Path   []string `json:"p"` // keys, and indexes of lists
	Value  any      `json:"v"` // string, json.Number or bool
}

// IsEncrypted tells whether sops has encrypted an object.
func IsEncrypted(object map[string]any) bool { return object[Field] != nil }

// IsCipher tells whether a string is an encrypted value.
func IsCipher(s string) bool { return strings.HasPrefix(s, "ENC[") && strings.HasSuffix(s, "]") }

// leaf is an encrypted value in an object.
type leaf struct {
	path []string
	aad  string // sops' name of the place: indexes of lists are not in it
	text string
}

// leaves lists the encrypted values of an object, in the order of their keys. Comments do not count as items of lists.
func leaves(object map[string]any) []leaf {
	var out []leaf
	var walk func(node any, path, names []string)
	walk = func(node any, path, names []string) {
		switch x := node.(type) {
		case map[string]any:
			for _, key := range slices.Sorted(maps.Keys(x)) {
				if len(path) == 0 && key == Field {
					continue
				}
				walk(x[key], append(slices.Clone(path), key), append(slices.Clone(names), key))
			}
		case []any:
			for i, c := range slices.DeleteFunc(slices.Clone(x), isCommentItem) {
				walk(c, append(slices.Clone(path), strconv.Itoa(i)), names)
			}
		case string:
			if IsCipher(x) {
				out = append(out, leaf{path, strings.Join(names, ":") + ":", x})
			}
		}
	}
	walk(object, nil, nil)
	return out
}

// Places lists where encrypted values are.
func Places(object map[string]any) [][]string {
	var out [][]string
	for _, l := range leaves(object) {
		out = append(out, l.path)
	}
	return out
}

var valuePattern = regexp.MustCompile(`\AENC\[AES256_GCM,data:([A-Za-z0-9+/=]*),iv:([A-Za-z0-9+/=]+),tag:([A-Za-z0-9+/=]+),type:(str|int|float|bool|bytes|time)\]\z`)

// decrypt opens one value.
func decrypt(key []byte, l leaf) (any, error) {
	m := valuePattern.FindStringSubmatch(l.text)
	if m == nil {
		return nil, errors.New("is no value as sops writes them")
	}
	var parts [3][]byte
	for i := range parts {
		var err error
		if parts[i], err = base64.StdEncoding.DecodeString(m[i+1]); err != nil {
			return nil, errors.New("is no value as sops writes them")
		}
	}
	data, iv, tag := parts[0], parts[1], parts[2]
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	if len(iv) < 12 || len(iv) > 64 || len(tag) != 16 {
		return nil, errors.New("is no value as sops writes them")
	}
	aead, err := cipher.NewGCMWithNonceSize(block, len(iv))
	if err != nil {
		return nil, err
	}
	plain, err := aead.Open(nil, iv, append(data, tag...), []byte(l.aad))
	if err != nil {
		return nil, errors.New("was changed or moved after it was encrypted")
	}
	return typed(m[4], string(plain))
}

// typed gives a value the type that it had in the file.
func typed(kind, text string) (any, error) {
	switch kind {
	case "bool":
		b, err := strconv.ParseBool(text)
		if err != nil {
			return nil, errors.New("is no truth value")
		}
		return b, nil
	case "int", "float":
		if !json.Valid([]byte(text)) {
			return nil, errors.New("is no number")
		}
		return json.Number(text), nil
	}
	return text, nil
}

// ValueError is about one value of an object.
type ValueError struct {
	Path []string
	Text string
}

func (e *ValueError) Error() string { return strings.Join(e.Path, ".") + " " + e.Text }

// open decrypts all values of an object.
func open(key []byte, object map[string]any) ([]Value, error) {
	var out []Value
	for _, l := range leaves(object) {
		v, err := decrypt(key, l)
		if err != nil {
			return nil, &ValueError{l.path, err.Error()}
		}
		out = append(out, Value{Path: l.path, Value: v})
	}
	return out, nil
}

// Put replaces encrypted values of an object by what they stand for, and takes the metadata and comments of sops away.
func Put(object map[string]any, values []Value) error {
	DropComments(object)
	for _, v := range values {
		if err := put(object, v.Path, v.Value); err != nil {
			return &ValueError{v.Path, err.Error()}
		}
	}
	delete(object, Field)
	if left := leaves(object); len(left) > 0 {
		return &ValueError{left[0].path, "is encrypted, and its value is not among those that were sent"}
	}
	return nil
}

func put(node any, path []string, value any) error {
	errNowhere := errors.New("is nowhere in the object")
	if len(path) == 0 {
		return errNowhere
	}
	last := len(path) == 1
	switch x := node.(type) {
	case map[string]any:
		old, there := x[path[0]]
		if !there {
			return errNowhere
		}
		if !last {
			return put(old, path[1:], value)
		}
		if s, ok := old.(string); !ok || !IsCipher(s) {
			return errors.New("is not encrypted in the object")
		}
		x[path[0]] = value
	case []any:
		i, err := strconv.Atoi(path[0])
		if err != nil || i < 0 || i >= len(x) {
			return errNowhere
		}
		if !last {
			return put(x[i], path[1:], value)
		}
		if s, ok := x[i].(string); !ok || !IsCipher(s) {
			return errors.New("is not encrypted in the object")
		}
		x[i] = value
	default:
		return errNowhere
	}
	return nil
}

// Sample is an object as it will be, but with values that give nothing away: to check it.
func Sample(object map[string]any, values []Value) (map[string]any, error) {
	var harmless []Value
	for _, v := range values {
		s := Value{Path: v.Path}
		switch v.Value.(type) {
		case bool:
			s.Value = true
		case json.Number:
			s.Value = json.Number("1")
		default:
			s.Value = "c2FtcGxl" // base64, as data of a Secret is
		}
		harmless = append(harmless, s)
	}
	copied, _ := deepCopy(object).(map[string]any)
	return copied, Put(copied, harmless)
}

func deepCopy(node any) any {
	switch x := node.(type) {
	case map[string]any:
		m := make(map[string]any, len(x))
		for k, v := range x {
			m[k] = deepCopy(v)
		}
		return m
	case []any:
		l := make([]any, len(x))
		for i, v := range x {
			l[i] = deepCopy(v)
		}
		return l
	}
	return node
}

// Redact takes values out of a text for people: an API may quote what it refuses.
func Redact(text string, values []Value) string {
	for _, v := range values {
		s := fmt.Sprint(v.Value)
		if len(s) < 3 {
			continue // would take half the text away, and gives nothing away
		}
		text = strings.ReplaceAll(text, s, "[secret]")
		if quoted := strings.Trim(strconv.Quote(s), `"`); quoted != s {
			text = strings.ReplaceAll(text, quoted, "[secret]")
		}
	}
	return text
}
