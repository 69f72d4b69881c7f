package graph

import (
	"encoding/binary"
	"fmt"
	"math"
	"reflect"
	"unsafe"
)

// Append appends the encoding of values to data.
func (c *Codec) Append(data []byte, values ...reflect.Value) (_ []byte, err error) {
	defer catch(&err)
	e := encoder{Codec: c, data: data, strings: map[string]int{}, seen: map[identity]int{}}
	for _, v := range values {
		e.value(addressable(v))
	}
	return e.data, nil
}

type encoder struct {
	*Codec
	data      []byte
	strings   map[string]int
	seen      map[identity]int
	seenTypes []reflect.Type // a struct and its first field have the same address
}

type identity struct {
	address unsafe.Pointer
	length  int
}

func addressable(v reflect.Value) reflect.Value {
	if v.CanAddr() || (v.Kind() != reflect.Struct && v.Kind() != reflect.Array) {
		return v
	}
	copied := reflect.New(v.Type()).Elem()
	copied.Set(v)
	return copied
}

func (e *encoder) number(n uint64) { e.data = binary.AppendUvarint(e.data, n) }

func (e *encoder) value(v reflect.Value) {
	switch kind := v.Kind(); {
	case kind == reflect.String:
		e.text(v.String())
	case kind == reflect.Struct:
		for i := range v.NumField() {
			e.value(field(v, i))
		}
	case kind == reflect.Array:
		e.elements(v)
	case v.CanInt():
		e.number(uint64(v.Int()))
	case v.CanUint():
		e.number(v.Uint())
	case v.CanFloat():
		e.number(math.Float64bits(v.Float()))
	case v.IsZero():
		e.number(tagZero)
	case kind == reflect.Bool:
		e.number(1)
	case kind == reflect.Pointer, kind == reflect.Map, kind == reflect.Slice:
		e.reference(v)
	case kind == reflect.Interface && e.Types.Has(v.Elem().Type()):
		e.typed(tagNew, v.Elem())
	default:
		replacement := e.Export(v.Interface())
		if replacement == nil {
			panic(fmt.Sprintf("type %T is not registered", v.Interface()))
		}
		e.typed(tagReplaced, reflect.ValueOf(replacement))
	}
}

func (e *encoder) typed(tag uint64, v reflect.Value) {
	e.number(tag)
	e.text(v.Type().String())
	e.value(addressable(v))
}

func (e *encoder) text(s string) {
	if s == "" {
		e.number(tagZero)
		return
	}
	if i, seen := e.strings[s]; seen {
		e.number(tagSeen + uint64(i))
		return
	}
	e.strings[s] = len(e.strings)
	e.number(tagNew)
	e.number(uint64(len(s)))
	e.data = append(e.data, s...)
}

func (e *encoder) reference(v reflect.Value) {
	id, t := identity{address: v.UnsafePointer()}, v.Type()
	if v.Kind() != reflect.Pointer {
		id.length = v.Len()
	}
	if i, seen := e.seen[id]; seen && e.seenTypes[i] == t {
		e.number(tagSeen + uint64(i))
		return
	}
	e.seen[id] = len(e.seenTypes)
	e.seenTypes = append(e.seenTypes, t)
	e.number(tagNew)
	e.number(uint64(id.length))
	switch {
	case v.Kind() == reflect.Pointer:
		e.value(v.Elem())
	case v.Kind() == reflect.Map:
		key, element := reflect.New(t.Key()).Elem(), reflect.New(t.Elem()).Elem()
		for entry := v.MapRange(); entry.Next(); {
			key.SetIterKey(entry)
			element.SetIterValue(entry)
			e.value(key)
			e.value(element)
		}
	case t.Elem().Kind() == reflect.Uint8:
		e.data = append(e.data, v.Bytes()...)
	default:
		e.elements(v)
	}
}

func (e *encoder) elements(v reflect.Value) {
	for i := range v.Len() {
		e.value(v.Index(i))
	}
}
