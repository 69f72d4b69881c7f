package quantity_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/atollhq/atoll/internal/quantity"
)

type container struct {
	Tag    string
	Memory resource.Quantity
}

func TestOnlyHugeQuantitiesAreRefused(t *testing.T) {
	for text, want := range map[string]error{
		"128Mi": nil, "8Ei": nil, "1e9": nil, "1e-9999": nil, "1e0000009": nil, "123456789012345678901234567890": nil,
		"1e10000": quantity.ErrHuge, "1e999999999": quantity.ErrHuge, "1E+999999999": quantity.ErrHuge,
		"1e-999999999": quantity.ErrHuge, "e999999999": quantity.ErrHuge, " 1.e000999999999": quantity.ErrHuge,
		"0." + strings.Repeat("0", 10_001): quantity.ErrHuge,
	} {
		if _, err := quantity.Parse(text); !errors.Is(err, want) {
			t.Errorf("Parse(%.20q): %v", text, err)
		}
		var c container
		if err := quantity.Unmarshal(fmt.Appendf(nil, `{"MEMORY": %q, "memory": 1}`, text), &c); !errors.Is(err, want) {
			t.Errorf("%.20q as a quantity: %v", text, err)
		}
		if err := quantity.Unmarshal(fmt.Appendf(nil, `{"tag": %q}`, text), &c); err != nil || c.Tag != text {
			t.Errorf("%.20q as text: %.20q, %v", text, c.Tag, err)
		}
	}
}

func FuzzUnmarshal(f *testing.F) {
	f.Add(`{"memory": 1e999999999}`)
	f.Add(`{"tag": "\u00e912345", "memory": "1e9999"}`)
	f.Fuzz(func(t *testing.T, data string) {
		var c container
		if quantity.Unmarshal([]byte(data), &c) == nil && c.Memory.AsDec().Scale() < -10_000 {
			t.Error("a huge quantity was decoded")
		}
	})
}
