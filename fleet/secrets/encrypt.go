package secrets

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha512"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"filippo.io/age"
	"filippo.io/age/armor"
	"go.yaml.in/yaml/v3"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/yamlfile"
)

// EncryptedKeys are the fields that Encrypt encrypts: what a Secret hides.
const EncryptedKeys = "^(data|stringData)$"

// Encrypt does to a manifest what `sops encrypt --age RECIPIENTS --encrypted-regex '^(data|stringData)$'` does, so that sops can edit what comes out.
// keys is that expression; empty means EncryptedKeys. Comments are dropped: they may be secret too.
func Encrypt(manifest []byte, recipients []string, keys string, now time.Time) ([]byte, error) {
	if keys == "" {
		keys = EncryptedKeys
	}
	inside, err := regexp.Compile(keys)
	if err != nil {
		return nil, fmt.Errorf("keys to encrypt: %w", err)
	}
	key := make([]byte, keyBytes)
	_, _ = rand.Read(key) // never fails
	age, err := sealKey(key, recipients)
	if err != nil {
		return nil, err
	}
	docs, bad := yamlfile.Read(manifest)
	if bad != nil {
		return nil, fmt.Errorf("read the manifest: %w", bad.Err(""))
	}
	docs = slices.DeleteFunc(docs, func(n *yaml.Node) bool { return n.Kind != yaml.MappingNode })
	if len(docs) == 0 {
		return nil, errors.New("read the manifest: it holds no object")
	}
	e := encrypter{key: key, sum: sha512.New(), inside: inside}
	for _, d := range docs {
		dropComments(d) // sops counts them too
		if child(d, Field) != nil {
			return nil, remedy.Wrap(errors.New("it is encrypted already"),
				"with your own key among its recipients, change it with `sops FILE`; otherwise write it anew in clear text, and encrypt that")
		}
		if err := e.walk(d, nil, false); err != nil {
			return nil, err
		}
	}
	if e.count == 0 {
		return nil, errors.New("there is nothing to encrypt: no key matches " + keys)
	}
	modified := now.UTC().Format(time.RFC3339)
	mac, err := seal(key, strings.ToUpper(fmt.Sprintf("%x", e.sum.Sum(nil))), "str", modified)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	w := yaml.NewEncoder(&out)
	w.SetIndent(2)
	for _, d := range docs {
		var meta yaml.Node
		if err := meta.Encode(metadata{Age: age, Modified: modified, MAC: mac, Regex: keys, Version: "3.9.0"}); err != nil {
			return nil, err
		}
		d.Content = append(d.Content, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: Field}, &meta)
		if err := w.Encode(d); err != nil {
			return nil, err
		}
	}
	return out.Bytes(), w.Close()
}

// metadata is what sops writes into a file.
type metadata struct {
	Age      []recipient `yaml:"age"`
	Modified string      `yaml:"lastmodified"`
	MAC      string      `yaml:"mac"`
	Regex    string      `yaml:"encrypted_regex"`
	Version  string      `yaml:"version"`
}

type recipient struct {
	Recipient string `yaml:"recipient"`
	Enc       string `yaml:"enc"`
}

func sealKey(key []byte, recipients []string) ([]recipient, error) {
	var out []recipient
	for _, text := range recipients {
		to, err := age.ParseX25519Recipient(text)
		if err != nil {
			return nil, fmt.Errorf("recipient %q: %w", text, err)
		}
		var b bytes.Buffer
		a := armor.NewWriter(&b)
		w, err := age.Encrypt(a, to)
		if err != nil {
			return nil, err
		}
		if _, err := w.Write(key); err != nil {
			return nil, err
		}
		if err := errors.Join(w.Close(), a.Close()); err != nil {
			return nil, err
		}
		out = append(out, recipient{text, b.String()})
	}
	if len(out) == 0 {
		return nil, errors.New("nobody to encrypt to was named")
	}
	return out, nil
}

func dropComments(n *yaml.Node) {
	n.HeadComment, n.LineComment, n.FootComment = "", "", ""
	for _, c := range n.Content {
		dropComments(c)
	}
}

func child(n *yaml.Node, key string) *yaml.Node {
	for i := 0; i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value == key {
			return n.Content[i+1]
		}
	}
	return nil
}

// encrypter goes through a manifest in the order in which it is written.
type encrypter struct {
	key []byte
	sum interface {
		Write(p []byte) (int, error)
		Sum(b []byte) []byte
	}
	inside *regexp.Regexp
	count  int
}

func (e *encrypter) walk(n *yaml.Node, names []string, inside bool) error {
	switch n.Kind {
	case yaml.MappingNode:
		for i := 0; i+1 < len(n.Content); i += 2 {
			name := n.Content[i].Value
			if err := e.walk(n.Content[i+1], append(names[:len(names):len(names)], name), inside || e.inside.MatchString(name)); err != nil {
				return err
			}
		}
	case yaml.SequenceNode:
		for _, c := range n.Content {
			if err := e.walk(c, names, inside); err != nil {
				return err
			}
		}
	case yaml.AliasNode:
		return errors.New("aliases cannot be encrypted: write the value out")
	case yaml.ScalarNode:
		return e.scalar(n, names, inside)
	}
	return nil
}

func (e *encrypter) scalar(n *yaml.Node, names []string, inside bool) error {
	text, kind := n.Value, "str"
	switch n.ShortTag() {
	case "!!null":
		return nil
	case "!!timestamp": // sops would spell an unquoted date differently, and then find the MAC wrong
		n.Tag, n.Style = "!!str", yaml.DoubleQuotedStyle
	case "!!int":
		kind = "int"
		v, err := strconv.ParseInt(n.Value, 0, 64)
		if err != nil {
			return fmt.Errorf("%s: %w", strings.Join(names, "."), err)
		}
		text = strconv.FormatInt(v, 10)
	case "!!float":
		kind = "float"
		v, err := strconv.ParseFloat(n.Value, 64)
		if err != nil {
			return fmt.Errorf("%s: %w", strings.Join(names, "."), err)
		}
		text = strconv.FormatFloat(v, 'f', -1, 64)
	case "!!bool":
		kind = "bool"
		v := strings.EqualFold(n.Value, "true")
		text = map[bool]string{true: "True", false: "False"}[v]
	}
	_, _ = e.sum.Write([]byte(text)) // a hash takes all
	if !inside || text == "" {
		return nil
	}
	sealed, err := seal(e.key, text, kind, strings.Join(names, ":")+":")
	if err != nil {
		return err
	}
	e.count++
	*n = yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: sealed}
	return nil
}

// seal encrypts one value as sops does.
func seal(key []byte, text, kind, aad string) (string, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return "", err
	}
	const ivBytes = 32
	aead, err := cipher.NewGCMWithNonceSize(block, ivBytes)
	if err != nil {
		return "", err
	}
	iv := make([]byte, ivBytes)
	_, _ = rand.Read(iv)
	out := aead.Seal(nil, iv, []byte(text), []byte(aad))
	data, tag := out[:len(out)-aead.Overhead()], out[len(out)-aead.Overhead():]
	b64 := base64.StdEncoding.EncodeToString
	return fmt.Sprintf("ENC[AES256_GCM,data:%s,iv:%s,tag:%s,type:%s]", b64(data), b64(iv), b64(tag), kind), nil
}
