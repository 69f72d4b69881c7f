package secrets

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/atollhq/atoll/internal/plaintext"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/yamlfile"
)

// maxFileBytes bounds an encrypted file. Kubernetes takes no larger Secret.
const maxFileBytes = 1 << 20

// file is a whole file that sops has encrypted. Exactly one of env, object and documents is set.
type file struct {
	key       wrappedKey
	encrypted bool // some value is

	env       []variable     // dotenv
	object    map[string]any // JSON, which sops also uses for a binary file
	documents []*yaml.Node   // YAML
}

// variable is a line of a dotenv file.
type variable struct{ name, value string }

var (
	errNotEncrypted = errors.New("sops has not encrypted it")

	dotenvMAC  = regexp.MustCompile(`(?m)^sops_mac=ENC\[`)
	iniSection = regexp.MustCompile(`(?m)^\[sops\]$`)
	// dotenvStanza matches the names that sops flattens an age stanza to.
	dotenvStanza = regexp.MustCompile(`^(sops_(?:key_groups__list_\d+__map_)?age__list_\d+)__map_recipient$`)
)

// parseFile tells the format from the content, because names such as db.env.enc say little. Errors: errNotEncrypted.
func parseFile(data []byte) (*file, error) {
	data = plaintext.Decode(data) // Windows PowerShell saves the output of `sops encrypt FILE >OTHER` as UTF-16
	if !bytes.Contains(data, []byte(cipherPrefix)) {
		return nil, errNotEncrypted
	}
	if len(data) > maxFileBytes {
		return nil, remedy.Wrap(fmt.Errorf("the encrypted file has more than %d bytes", maxFileBytes), "keep only secrets in it")
	}
	var err error
	switch object := EncryptedValues(data); {
	case object != nil:
		f := &file{object: object, encrypted: len(leaves(object)) > 0}
		f.key, err = readWrappedKey(object[Field])
		return f, err
	case bytes.HasPrefix(bytes.TrimSpace(data), []byte("{")):
		return nil, errNotEncrypted // damaged JSON may be valid YAML, and would then be delivered in another format
	case dotenvMAC.Match(data):
		return parseDotenv(string(data))
	case iniSection.Match(data):
		return nil, remedy.Wrap(errors.New("sops' INI format is not supported"),
			"encrypt the clear file as a whole: sops encrypt --input-type binary --output-type binary FILE")
	}
	return parseYAML(data)
}

func parseDotenv(text string) (*file, error) {
	f, meta := &file{env: []variable{}}, map[string]string{}
	var stanzas []string
	for i, line := range strings.Split(text, "\n") {
		name, value, ok := strings.Cut(line, "=")
		if strings.HasPrefix(name, Field+"_") || HoldsCiphertext(value) {
			value = strings.TrimSpace(value)
		}
		switch {
		case strings.TrimSpace(line) == "" || strings.HasPrefix(line, "#"):
		case !ok:
			return nil, remedy.Wrap(fmt.Errorf("line %d is not NAME=VALUE", i+1), "restore the file as sops wrote it, and change it with `sops FILE`")
		case strings.HasPrefix(name, Field+"_"):
			meta[name] = strings.ReplaceAll(value, `\n`, "\n")
			if m := dotenvStanza.FindStringSubmatch(name); m != nil {
				stanzas = append(stanzas, m[1])
			}
		case HoldsCiphertext(value) && !valuePattern.MatchString(value):
			return nil, remedy.Wrap(fmt.Errorf("line %d has no value as sops writes them", i+1), "restore the file as sops wrote it, and change it with `sops FILE`")
		default:
			f.env, f.encrypted = append(f.env, variable{name, value}), f.encrypted || IsCipher(value)
		}
	}
	for _, prefix := range stanzas {
		f.key.stanzas = append(f.key.stanzas, stanza{meta[prefix+"__map_recipient"], meta[prefix+"__map_enc"]})
	}
	f.key.threshold, _ = strconv.Atoi(meta["sops_shamir_threshold"]) // absent with one key group
	return f, nil
}

func parseYAML(data []byte) (*file, error) {
	f := &file{}
	roots, bad := yamlfile.Read(data)
	if bad != nil && bad.OverLimit {
		return nil, bad.Err("")
	} else if bad != nil {
		return nil, errNotEncrypted
	}
	for _, root := range roots {
		if root.ShortTag() == "!!null" {
			continue
		}
		var meta map[string]any
		if field := child(root, Field); root.Kind != yaml.MappingNode || field == nil || field.Decode(&meta) != nil || meta["mac"] == nil {
			return nil, errNotEncrypted
		}
		if f.documents == nil { // every document repeats the metadata
			f.key, _ = readWrappedKey(meta) // fails only for what is not a mapping
		}
		dropCommentItems(root)
		dropComments(root)
		at := slices.Index(root.Content, child(root, Field))
		root.Content = slices.Delete(root.Content, at-1, at+1)
		_ = eachCipherNode(root, nil, func(*yaml.Node, []string) error { f.encrypted = true; return nil }) // never fails
		f.documents = append(f.documents, root)
	}
	if f.documents == nil {
		return nil, errNotEncrypted
	}
	return f, nil
}

// eachCipherNode visits the encrypted values of a document, with the keys that lead to each.
func eachCipherNode(n *yaml.Node, keys []string, visit func(*yaml.Node, []string) error) error {
	if n.Kind == yaml.ScalarNode && IsCipher(n.Value) {
		return visit(n, keys)
	}
	for i, c := range n.Content {
		below := keys
		if n.Kind == yaml.MappingNode {
			if i%2 == 0 {
				continue
			}
			below = append(keys, n.Content[i-1].Value)
		}
		if err := eachCipherNode(c, below, visit); err != nil {
			return err
		}
	}
	return nil
}

// isBinary reports whether the file has the shape that sops gives a binary file.
func (f *file) isBinary() bool {
	_, ok := f.object["data"].(string)
	return ok && len(f.object) == 2
}

// decryptAt opens the value that keys lead to.
func decryptAt(key []byte, text string, keys ...string) (any, error) {
	value, err := decrypt(key, leaf{aad: strings.Join(keys, ":") + ":", text: text})
	if err != nil {
		return nil, fmt.Errorf("%s %w", strings.Join(keys, "."), err)
	}
	return value, nil
}

// decrypt returns the value as it stands in the output of `sops decrypt`.
func (v variable) decrypt(key []byte) (string, error) {
	if !IsCipher(v.value) {
		return v.value, nil
	}
	value, err := decryptAt(key, v.value, v.name)
	return strings.ReplaceAll(fmt.Sprint(value), "\n", `\n`), err
}

// decryptBinary returns the bytes of a file for which isBinary is true.
func (f *file) decryptBinary(key []byte) (string, error) {
	text, _ := f.object["data"].(string)
	value, err := decryptAt(key, text, "data")
	return fmt.Sprint(value), err
}

// decryptText returns the file in its own format, without comments. It consumes f.
func (f *file) decryptText(key []byte) (string, error) {
	var out strings.Builder
	switch {
	case f.object != nil:
		values, err := open(key, f.object)
		if err != nil {
			return "", err
		}
		encoder := json.NewEncoder(&out)
		encoder.SetEscapeHTML(false)
		encoder.SetIndent("", "\t")
		err = errors.Join(Put(f.object, values), encoder.Encode(f.object))
		return out.String(), err
	case f.documents != nil:
		encoder := yaml.NewEncoder(&out)
		for _, root := range f.documents {
			if err := eachCipherNode(root, nil, func(n *yaml.Node, keys []string) error { return decryptNode(key, n, keys) }); err != nil {
				return "", err
			}
			if err := encoder.Encode(root); err != nil {
				return "", err
			}
		}
		err := encoder.Close()
		return out.String(), err
	}
	for _, v := range f.env {
		value, err := v.decrypt(key)
		if err != nil {
			return "", err
		}
		out.WriteString(v.name + "=" + value + "\n")
	}
	return out.String(), nil
}

func decryptNode(key []byte, n *yaml.Node, keys []string) error {
	value, err := decryptAt(key, n.Value, keys...)
	if err != nil {
		return err
	}
	plain := yaml.Node{Kind: yaml.ScalarNode, Value: fmt.Sprint(value)}
	if _, isText := value.(string); isText && !strings.HasSuffix(n.Value, ",type:time]") {
		plain.Style = yaml.DoubleQuotedStyle // the one style that every string survives, in YAML 1.1 too
	}
	*n = plain
	return nil
}
