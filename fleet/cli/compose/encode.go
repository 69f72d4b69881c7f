package compose

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
	"k8s.io/apimachinery/pkg/runtime"
)

// encode writes objects for people to edit: fields in the order of the API's types, nothing empty, and files as blocks.
// sigs.k8s.io/yaml would sort the fields, and fails on some characters that a mounted file may hold.
func encode(objects []runtime.Object) ([]byte, error) {
	var out bytes.Buffer
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)
	for _, object := range objects {
		text, err := json.Marshal(object)
		if err != nil {
			return nil, err
		}
		decoder := json.NewDecoder(bytes.NewReader(text))
		decoder.UseNumber()
		n, err := toNode(decoder)
		if err != nil {
			return nil, err
		}
		n.Content = slices.Concat(n.Content[2:4], n.Content[:2], n.Content[4:]) // apiVersion before kind
		if err := encoder.Encode(n); err != nil {
			return nil, err
		}
	}
	err := encoder.Close()
	return out.Bytes(), err
}

func toNode(d *json.Decoder) (*yaml.Node, error) {
	token, err := d.Token()
	if err != nil {
		return nil, err
	}
	switch token := token.(type) {
	case string:
		return stringNode(token), nil
	case nil:
		return &yaml.Node{Kind: yaml.MappingNode}, nil // dropped like any empty mapping
	case json.Delim:
		n := &yaml.Node{Kind: yaml.MappingNode}
		if token == '[' {
			n.Kind = yaml.SequenceNode
		}
		for d.More() {
			item, err := toNode(d)
			if err != nil {
				return nil, err
			}
			if n.Kind == yaml.MappingNode && item.Kind == yaml.MappingNode && len(item.Content) == 0 {
				n.Content = n.Content[:len(n.Content)-1] // the item's key
			} else {
				n.Content = append(n.Content, item)
			}
		}
		_, err := d.Token()
		return n, err
	default:
		return &yaml.Node{Kind: yaml.ScalarNode, Value: fmt.Sprint(token)}, nil
	}
}

var (
	plainText = regexp.MustCompile(`^[A-Za-z/][\w./:@=-]*$`)
	// oldBoolean matches what YAML 1.1, and so kubectl, reads as a boolean.
	oldBoolean = regexp.MustCompile(`^(?i:y|n|yes|no|on|off)$`)
	// blockText excludes leading white space and the line breaks of Unicode, which a block does not keep.
	blockText = regexp.MustCompile(`^[!-~][^\r\x{85}\x{2028}\x{2029}]*$`)
)

func stringNode(text string) *yaml.Node {
	n := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: text}
	if strings.Contains(text, "\n") && blockText.MatchString(text) {
		n.Style = yaml.LiteralStyle
	} else if !plainText.MatchString(text) || oldBoolean.MatchString(text) {
		n.Style = yaml.DoubleQuotedStyle
	}
	return n
}
