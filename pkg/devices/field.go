package devices

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/atollhq/atoll/internal/contract/device"
)

const maxMessageBytes = 64 << 10

var (
	errNoField = errors.New("the message lacks the field")

	// pathKey is one key of a field: ["in brackets"], or up to the next dot that is not escaped.
	pathKey = regexp.MustCompile(`\["([^"]+)"\]|(?:\\\.|[^.\[\]])+`)
	// stringOrNaN matches strings too, so that their content is skipped.
	stringOrNaN = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|(?i:-?(?:nan|infinity|inf))`)
)

// fieldOf returns a value from a JSON message, or the whole message without a field.
func fieldOf(payload []byte, field string) (string, error) {
	if len(payload) > maxMessageBytes {
		return "", errors.New("the message is larger than 64 KiB")
	}
	if field != "" && !json.Valid(payload) {
		if payload = withoutNaN(payload); !json.Valid(payload) {
			return "", errors.New("the message is not JSON")
		}
	}
	var keys []string
	for _, m := range pathKey.FindAllStringSubmatch(field, -1) {
		keys = append(keys, cmp.Or(m[1], strings.ReplaceAll(m[0], `\.`, ".")))
	}
	if payload = member(payload, keys); payload == nil && field != "" {
		return "", fmt.Errorf("%w %s", errNoField, field)
	}
	var quoted string
	text := strings.TrimSpace(string(payload))
	switch number := device.Number(text).Rat(); {
	case text == "null":
		return "", errors.New("the value is null")
	case number != nil && field != "":
		return device.Format(number), nil
	case json.Unmarshal(payload, &quoted) == nil:
		return quoted, nil
	}
	return text, nil
}

// withoutNaN saves the other values of a message in which firmware has printed a broken probe's reading as nan.
func withoutNaN(payload []byte) []byte {
	return stringOrNaN.ReplaceAllFunc(payload, func(token []byte) []byte {
		if token[0] == '"' {
			return token
		}
		return []byte("null")
	})
}

// member follows keys of objects and indexes of arrays, or returns nil. Where no nested value exists, the dots belong
// to a key, as in PM2.5.
func member(value []byte, keys []string) []byte {
	if len(keys) == 0 || value == nil {
		return value
	}
	var array []json.RawMessage
	if i, err := strconv.ParseUint(keys[0], 10, 16); err == nil && json.Unmarshal(value, &array) == nil && int(i) < len(array) {
		return member(array[i], keys[1:])
	}
	var object map[string]json.RawMessage
	if json.Unmarshal(value, &object) != nil {
		return nil
	}
	for n := 1; n <= len(keys); n++ {
		if found := member(object[strings.Join(keys[:n], ".")], keys[n:]); found != nil {
			return found
		}
	}
	return nil
}
