package helmchart

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// A chart that Helm has installed has generated its passwords already, and a database keeps the old ones. This file works
// out which results the chart's calls had then, from the Secrets and ConfigMaps that are in the cluster.

// Foreign returns a Secret or ConfigMap that exists and that the site has not taken over, or nil.
type Foreign func(kind, namespace, name string) (wire.Manifest, error)

// entry is the decoded value of one key of a Secret or ConfigMap.
type entry struct{ kind, namespace, name, text string }

// inherited is the result that a call must have had to give a field its present text.
type inherited struct{ result, field, present string }

// inheritance is by the index of the call.
type inheritance map[int]inherited

// isSecretText reports whether a function makes a text that may be a password or a key. Certificates and hashes are left
// out: new ones work as well as the old.
func isSecretText(name string) bool {
	return name == "genPrivateKey" || (name != "now" && slices.Contains(independent(), name))
}

// inherit guesses the results of the calls that the record lacks. probed is the rendering with placeholders, which are
// the calls' Results.
func inherit(calls []Generated, probed texts, namespace string, site Site) (inheritance, error) {
	var open []int
	for i, recorded := range site.Record.match(calls) {
		if recorded < 0 && isSecretText(calls[i].Func) {
			open = append(open, i)
		}
	}
	if len(open) == 0 || site.Foreign == nil {
		return nil, nil
	}
	entries, found := entriesOf(split(probed).Documents), inheritance{}
	for _, i := range open {
		best := -1
		for _, field := range calls[i].Fields {
			e, isEntry := entries[field]
			if !isEntry {
				continue
			}
			live, err := site.Foreign(e.kind, cmp.Or(e.namespace, namespace), e.name)
			if err != nil {
				return nil, err
			}
			present := entriesIn(live)[field].text
			if present == "" {
				continue
			}
			if result, rank := guess(calls, i, field, e.text, present); rank > best {
				best, found[i] = rank, inherited{result, field, present}
			}
		}
	}
	return found, nil
}

// guess returns the result of call i that would turn a field's text with placeholders into its present text. Of several
// fields, that with the highest rank is the best evidence.
func guess(calls []Generated, i int, field, probed, present string) (result string, rank int) {
	own := textOf(calls[i].Result)
	if probed == own {
		return present, 4
	}
	if plain, err := base64.StdEncoding.DecodeString(present); err == nil && probed == base64.StdEncoding.EncodeToString([]byte(own)) {
		return string(plain), 3
	}
	var placeholders []string
	for _, c := range calls {
		if text := textOf(c.Result); text != "" && slices.Contains(c.Fields, field) {
			placeholders = append(placeholders, text)
		}
	}
	if part, ok := partAt(own, placeholders, probed, present); ok {
		return part, 2
	}
	if own != "" && strings.Contains(strings.ToLower(own), strings.ToLower(probed)) { // as after trunc or upper
		return present, 1
	}
	return present, 0
}

// partAt returns what present has where probed has one of its placeholders, as in a URL or a configuration file.
func partAt(own string, placeholders []string, probed, present string) (part string, ok bool) {
	if own == "" {
		return "", false
	}
	slices.SortFunc(placeholders, func(a, b string) int { return len(b) - len(a) }) // a short one may be part of a longer
	for i, text := range placeholders {
		placeholders[i] = regexp.QuoteMeta(text)
	}
	anyOf, err := regexp.Compile(strings.Join(placeholders, "|"))
	if err != nil {
		return "", false
	}
	literals := anyOf.Split(probed, -1)
	for i, text := range literals {
		literals[i] = regexp.QuoteMeta(text)
	}
	shape, err := regexp.Compile("(?s)^" + strings.Join(literals, "(.*?)") + "$")
	if err != nil { // binary data
		return "", false
	}
	parts, at := shape.FindStringSubmatch(present), slices.Index(anyOf.FindAllString(probed, -1), own)
	if at < 0 || at+1 >= len(parts) {
		return "", false
	}
	return parts[at+1], true
}

// verify refuses an output in which a guess has not kept its field.
func (in inheritance) verify(out Output) error {
	if len(in) == 0 {
		return nil
	}
	entries := entriesOf(out.Documents)
	for _, i := range slices.Sorted(maps.Keys(in)) {
		if field := in[i].field; entries[field].text != in[i].present {
			return fmt.Errorf("it would replace the generated value %s, from which the original cannot be worked out: "+
				"put the present value into the app's encrypted values, or delete that key in the cluster to get a new one", field)
		}
	}
	return nil
}

func textOf(result json.RawMessage) (text string) {
	_ = json.Unmarshal(result, &text) // a number or a certificate has none
	return text
}

// entriesOf names the entries as Generated.Fields does.
func entriesOf(documents []Document) map[string]entry {
	entries := map[string]entry{}
	for _, d := range documents {
		var object wire.Manifest
		if json.Unmarshal(d.JSON, &object) == nil {
			maps.Copy(entries, entriesIn(object))
		}
	}
	return entries
}

func entriesIn(object wire.Manifest) map[string]entry {
	kind, _ := object["kind"].(string)
	if object["apiVersion"] != "v1" || (kind != "Secret" && kind != "ConfigMap") {
		return nil
	}
	metadata, _ := object["metadata"].(wire.Manifest)
	name, _ := metadata["name"].(string)
	namespace, _ := metadata["namespace"].(string)
	entries := map[string]entry{}
	for _, section := range []string{"data", "stringData"} {
		values, _ := object[section].(wire.Manifest)
		for key, value := range values {
			text, _ := value.(string)
			if plain, err := base64.StdEncoding.DecodeString(text); err == nil && kind == "Secret" && section == "data" {
				text = string(plain)
			}
			if name != "" { // a hook may have only generateName
				entries[kind+"/"+name+"/data/"+key] = entry{kind, namespace, name, text}
			}
		}
	}
	return entries
}
