package quantity_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"

	"github.com/atollhq/atoll/internal/checktest"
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

func TestDecodeInEveryFormat(t *testing.T) {
	scheme := runtime.NewScheme()
	checktest.NoError(t, corev1.AddToScheme(scheme))
	codecs := serializer.NewCodecFactory(scheme)
	pod := &corev1.Pod{Spec: corev1.PodSpec{Hostname: "1e999999999", Overhead: corev1.ResourceList{"cpu": resource.MustParse("123456789012")}}}
	pod.APIVersion, pod.Kind = "v1", "Pod"
	for _, format := range codecs.SupportedMediaTypes() {
		data := string(checktest.Must(runtime.Encode(format.Serializer, pod)))
		for amount, want := range map[string]error{"123456789012": nil, "1e-999999999": quantity.ErrHuge} {
			_, err := quantity.Decode(codecs.UniversalDeserializer(), []byte(strings.Replace(data, "123456789012", amount, 1)), nil, nil)
			if !errors.Is(err, want) {
				t.Errorf("%s in %s: %v", amount, format.MediaType, err)
			}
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
