package secrets

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/atollhq/atoll/internal/remedy"
)

// A reference stands for encrypted content of a file: ENC[sops-file:ID:PART]. ID is a digest of the encrypted file, so
// kustomize's name suffix changes with the file and says nothing about a secret. PART is partText, partBinary or the
// index of a dotenv variable.
const (
	referencePrefix = "ENC[sops-file:"
	partText        = "text"
	partBinary      = "binary"

	// filesKey, in an object's Field, holds the files that its references name, in base64 by ID. A change to that or to
	// the form of references takes a new key, because releases store both.
	filesKey = "atoll_files_v1"
	// maxOpenedBytes bounds what the references of one object expand to.
	maxOpenedBytes = 4 << 20
)

// GeneratorFiles lets kustomize's secretGenerator read encrypted files without a key. kustomize is given references in
// place of the encrypted content, and Attach then makes each Secret that holds one an encrypted object, which
// Keyring.Open can decrypt. A site receives those values like any others. The zero value is ready to use.
type GeneratorFiles struct {
	byID map[string][]byte
	// unreadable holds, by ID, why a file under `files` cannot be decrypted. Only Attach knows whether that matters.
	unreadable map[string]error
}

// Env returns what kustomize is to read for an entry of `envs`, or nil if the file is not encrypted.
func (g *GeneratorFiles) Env(data []byte) ([]byte, error) {
	f, id, err := g.add(data)
	if f == nil {
		return nil, err
	}
	if f.env == nil {
		return nil, remedy.Wrap(errors.New("sops has not encrypted it as a dotenv file"),
			"encrypt the clear file again: sops encrypt --input-type dotenv --output-type dotenv FILE")
	}
	var out []byte
	for i, v := range f.env {
		if IsCipher(v.value) {
			v.value = reference(id, strconv.Itoa(i))
		}
		out = fmt.Appendf(out, "%s=%s\n", v.name, v.value)
	}
	return out, nil
}

// File returns what kustomize is to read for the entry key=name of `files`, or nil if the file is not encrypted.
func (g *GeneratorFiles) File(key, name string, data []byte) []byte {
	f, id, err := g.add(data)
	if err != nil {
		id = g.remember(data)
		g.unreadable[id] = fmt.Errorf("%s: %w", name, err)
		return []byte(reference(id, partText))
	}
	if f == nil {
		return nil
	}
	// JSON with the single key "data" looks like a binary file, and only the names tell the two apart.
	if isJSON := path.Ext(name) == ".json" && strings.HasSuffix(key, "json"); f.isBinary() && !isJSON {
		return []byte(reference(id, partBinary))
	}
	return []byte(reference(id, partText))
}

func reference(id, part string) string { return referencePrefix + id + ":" + part + "]" }

// add remembers a file. f is nil after an error, and for a file that is not encrypted.
func (g *GeneratorFiles) add(data []byte) (f *file, id string, err error) {
	switch f, err = parseFile(data); {
	case errors.Is(err, errNotEncrypted):
		return nil, "", nil
	case err != nil:
		return nil, "", err
	case !f.encrypted:
		return nil, "", remedy.Wrap(errors.New("sops has processed this file but encrypted none of its values"),
			"encrypt the clear file with --encrypted-regex '.*', as a .sops.yaml for Secrets matches only data and stringData; "+
				"the values are in the history now, so replace them too")
	}
	return f, g.remember(data), nil
}

func (g *GeneratorFiles) remember(data []byte) (id string) {
	if g.byID == nil {
		g.byID, g.unreadable = map[string][]byte{}, map[string]error{}
	}
	id = fmt.Sprintf("%.16x", sha256.Sum256(data))
	g.byID[id] = data
	return id
}

// Attach completes an object that kustomize has built. With asWritten the entries of `files` stay encrypted, for a pod
// that decrypts them itself. Errors: *ValueError.
func (g *GeneratorFiles) Attach(object map[string]any, asWritten bool) error {
	if len(g.byID) == 0 {
		return nil
	}
	files := map[string]any{}
	if data, _ := object["data"].(map[string]any); object["apiVersion"] == "v1" && object["kind"] == "Secret" {
		for _, key := range slices.Sorted(maps.Keys(data)) {
			text, _ := data[key].(string)
			decoded, err := base64.StdEncoding.DecodeString(text)
			switch id, part, ok := parseReference(string(decoded)); {
			case err != nil || !ok || g.byID[id] == nil:
			case asWritten && (part == partText || part == partBinary):
				data[key] = base64.StdEncoding.EncodeToString(g.byID[id])
			case g.unreadable[id] != nil:
				return remedy.Wrap(&ValueError{[]string{"data", key}, g.unreadable[id].Error()}, "%s", remedy.Of(g.unreadable[id]))
			default:
				data[key], files[id] = string(decoded), base64.StdEncoding.EncodeToString(g.byID[id])
			}
		}
	}
	if at := findText(object, base64.StdEncoding.EncodeToString([]byte(referencePrefix[:12]))); at != nil {
		return remedy.Wrap(&ValueError{at, "is copied from an encrypted file of a secretGenerator, which works only in the data of a Secret"},
			"remove the replacement, and refer to the Secret instead")
	}
	if len(files) == 0 {
		return nil
	}
	meta, _ := object[Field].(map[string]any)
	if meta == nil {
		meta = map[string]any{}
	}
	meta[filesKey], object[Field] = files, meta
	return nil
}

// findText returns the path of the first string that contains text, or nil.
func findText(node any, text string) []string {
	switch x := node.(type) {
	case map[string]any:
		for _, key := range slices.Sorted(maps.Keys(x)) {
			if at := findText(x[key], text); at != nil {
				return append([]string{key}, at...)
			}
		}
	case []any:
		for i, item := range x {
			if at := findText(item, text); at != nil {
				return append([]string{strconv.Itoa(i)}, at...)
			}
		}
	case string:
		if strings.Contains(x, text) {
			return []string{}
		}
	}
	return nil
}

func parseReference(text string) (id, part string, ok bool) {
	rest, ok := strings.CutPrefix(text, referencePrefix)
	id, part, _ = strings.Cut(strings.TrimSuffix(rest, "]"), ":")
	return id, part, ok && IsCipher(text)
}

// attachedFiles opens the references of one object.
type attachedFiles struct {
	keys    *Keyring
	encoded map[string]any

	opened map[string]openedFile // by ID
	bytes  int
}

type openedFile struct {
	data []byte
	file *file
	key  []byte
}

func newAttachedFiles(keys *Keyring, object map[string]any) *attachedFiles {
	meta, _ := object[Field].(map[string]any)
	encoded, _ := meta[filesKey].(map[string]any)
	return &attachedFiles{keys: keys, encoded: encoded, opened: map[string]openedFile{}}
}

// open returns what a reference stands for, in base64.
func (a *attachedFiles) open(id, part string) (string, error) {
	text, err := a.decrypt(id, part)
	if err != nil {
		return "", err
	}
	if a.bytes += len(text); a.bytes > maxOpenedBytes {
		return "", fmt.Errorf("the Secret has more than %d bytes", maxOpenedBytes)
	}
	return base64.StdEncoding.EncodeToString([]byte(text)), nil
}

func (a *attachedFiles) decrypt(id, part string) (string, error) {
	o, err := a.load(id)
	index, notIndex := strconv.Atoi(part)
	switch {
	case err != nil:
		return "", err
	case part == partBinary && o.file.isBinary():
		return o.file.decryptBinary(o.key)
	case part == partText:
		delete(a.opened, id) // decryptText consumes the file
		return o.file.decryptText(o.key)
	case notIndex == nil && index >= 0 && index < len(o.file.env):
		value, err := o.file.env[index].decrypt(o.key)
		return strings.TrimSuffix(value, "\r"), err // sops keeps the CR of a Windows line ending, and kustomize drops it
	}
	return "", errors.New("the file has no such part")
}

func (a *attachedFiles) load(id string) (o openedFile, err error) {
	if o, ok := a.opened[id]; ok {
		return o, nil
	}
	encoded, _ := a.encoded[id].(string)
	if o.data, err = base64.StdEncoding.DecodeString(encoded); err != nil {
		return o, errors.New("the file is damaged")
	}
	if a.bytes += len(o.data); a.bytes > maxOpenedBytes {
		return o, fmt.Errorf("the Secret has more than %d bytes", maxOpenedBytes)
	}
	if o.file, err = parseFile(o.data); err != nil {
		return o, err
	}
	if o.key, err = a.keys.unwrap(o.file.key); err == nil {
		a.opened[id] = o
	}
	return o, err
}
