// Package quantity keeps huge numbers from Kubernetes' resource.Quantity, which computes with every digit: comparing
// 1e999999999, or merely parsing 1e-999999999, takes hours and cannot be interrupted.
package quantity

import (
	"bytes"
	"encoding/json"
	"errors"
	"iter"
	"reflect"

	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/yaml"
)

// Quantities within these limits take at most a millisecond.
const (
	maxExponentDigits = 4
	maxDigits         = 10_000
)

// ErrHuge is returned for a quantity that is not safe to compute with.
var ErrHuge = errors.New("the quantity is out of range: its exponent is beyond 9999, or it has more than 10,000 digits")

// Parse is resource.ParseQuantity for text from a user. Errors: ErrHuge.
func Parse(text string) (resource.Quantity, error) {
	if Huge(text) {
		return resource.Quantity{}, ErrHuge
	}
	return resource.ParseQuantity(text)
}

// Huge reports whether text contains a huge number. So do many commit hashes, which matters only in a quantity.
func Huge(text string) bool {
	for range hugeNumbers(text) {
		return true
	}
	return false
}

// hugeNumbers yields the offset of each run of significant digits that exceeds a limit.
func hugeNumbers[T string | []byte](text T) iter.Seq[int] {
	return func(yield func(int) bool) {
		for end := 0; end < len(text); end++ {
			start := end
			for end < len(text) && '0' <= text[end] && text[end] <= '9' {
				end++
			}
			if end-start <= maxExponentDigits {
				continue
			}
			limit := maxDigits
			if isExponent(text, start) {
				limit = maxExponentDigits
				for start < end && text[start] == '0' {
					start++
				}
			}
			if end-start > limit && !yield(start) {
				return
			}
		}
	}
}

func isExponent[T string | []byte](text T, at int) bool {
	if at > 0 && (text[at-1] == '+' || text[at-1] == '-') {
		at--
	}
	return at > 0 && (text[at-1] == 'e' || text[at-1] == 'E')
}

// check returns nil if JSON or protobuf data is safe to decode. Only the decoder knows which fields are quantities, so
// trial gets a copy in which the huge numbers are malformed, and must discard what it decodes. Errors: ErrHuge, and
// those of trial.
func check(data []byte, trial func([]byte) error) error {
	var spoiled []byte
	for at := range hugeNumbers(data) {
		if spoiled == nil {
			spoiled = bytes.Clone(data)
		}
		copy(spoiled[at+2:], "ee") // keeps lengths, base64 and \u escapes valid
	}
	if spoiled == nil {
		return nil
	}
	err := trial(spoiled)
	if errors.Is(err, resource.ErrFormatWrong) || errors.Is(err, resource.ErrSuffix) {
		return ErrHuge
	}
	return err
}

// Unmarshal is json.Unmarshal into a pointer to a type that may have quantities. Errors: ErrHuge.
func Unmarshal(data []byte, into any) error {
	err := check(data, func(spoiled []byte) error {
		return json.Unmarshal(spoiled, reflect.New(reflect.TypeOf(into).Elem()).Interface())
	})
	if err != nil {
		return err
	}
	return json.Unmarshal(data, into)
}

// Decode is decoder.Decode for JSON, YAML or protobuf from a user. Errors: ErrHuge.
func Decode(decoder runtime.Decoder, data []byte, kind *schema.GroupVersionKind, into runtime.Object) (runtime.Object, error) {
	plain := data
	if !bytes.HasPrefix(bytes.TrimSpace(data), []byte("{")) {
		if converted, err := yaml.YAMLToJSON(data); err == nil { // YAML's escapes could hide a number
			plain = converted
		}
	}
	err := check(plain, func(spoiled []byte) error {
		_, _, err := decoder.Decode(spoiled, kind, nil)
		if runtime.IsStrictDecodingError(err) { // all fields were decoded
			return nil
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	object, _, err := decoder.Decode(data, kind, into)
	return object, err
}
