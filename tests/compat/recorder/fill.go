package recorder

import (
	"encoding/json"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"
)

// Time is the time in every field that Fill sets.
var Time = time.Date(2026, time.December, 24, 9, 30, 0, 0, time.UTC)

// samples are values of the types that cannot be filled field by field.
var samples = []any{
	Time, time.Minute, netip.MustParseAddr("192.0.2.1"), netip.MustParseAddrPort("192.0.2.1:6443"),
	netip.MustParsePrefix("192.0.2.0/24"), json.RawMessage(`{"raw":true}`),
}

// Fill returns v with a value in every exported field that is still zero, at any depth. So a recorder sets only what
// must be valid. A string gets its field's Go name, a number 7, and a slice or a map one element, with the key "key".
// Pointers, slices and maps that v has already are filled in place. The types of Kubernetes' API stay as they are.
func Fill[T any](v T) T {
	fill(reflect.ValueOf(&v).Elem(), "value", nil)
	return v
}

func fill(v reflect.Value, name string, within []reflect.Type) {
	for _, sample := range samples {
		if v.Type() == reflect.TypeOf(sample) {
			if v.IsZero() {
				v.Set(reflect.ValueOf(sample))
			}
			return
		}
	}
	switch v.Kind() {
	case reflect.Struct:
		if strings.HasPrefix(v.Type().PkgPath(), "k8s.io/api/") {
			return
		}
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.Tag.Get("json") != "-" && (f.IsExported() || (f.Anonymous && f.Type.Kind() == reflect.Struct)) {
				fill(v.Field(i), f.Name, append(within, v.Type()))
			}
		}
	case reflect.Pointer, reflect.Slice, reflect.Map, reflect.Array:
		// A type that contains itself ends at its second level.
		if first := slices.Index(within, v.Type().Elem()); first < 0 || !slices.Contains(within[first+1:], v.Type().Elem()) {
			fillElements(v, name, within)
		}
	default:
		if v.IsZero() {
			fillScalar(v, name)
		}
	}
}

func fillElements(v reflect.Value, name string, within []reflect.Type) {
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		fill(v.Elem(), name, within)
	case reflect.Map:
		if v.IsNil() {
			key := reflect.New(v.Type().Key()).Elem()
			fill(key, "key", within)
			v.Set(reflect.MakeMap(v.Type()))
			v.SetMapIndex(key, reflect.Zero(v.Type().Elem()))
		}
		for _, key := range v.MapKeys() {
			element := reflect.New(v.Type().Elem()).Elem()
			element.Set(v.MapIndex(key))
			fill(element, name, within)
			v.SetMapIndex(key, element)
		}
	default:
		if v.Type().Elem().Kind() == reflect.Uint8 && !v.IsZero() {
			return // the zeros in a key or a digest are meant
		}
		if v.Kind() == reflect.Slice && v.IsNil() {
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		}
		for i := range v.Len() {
			fill(v.Index(i), name, within)
		}
	}
}

func fillScalar(v reflect.Value, name string) {
	switch {
	case v.Kind() == reflect.String:
		v.SetString(name)
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.Kind() == reflect.Interface && v.NumMethod() == 0:
		v.Set(reflect.ValueOf(name))
	case v.CanInt():
		v.SetInt(7)
	case v.CanUint():
		v.SetUint(7)
	case v.CanFloat():
		v.SetFloat(7.5)
	}
}
