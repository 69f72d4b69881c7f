package graph

import (
	"encoding/binary"
	"math"
	"reflect"
)

// Decode returns the values that Append has encoded, given their types. The values do not refer to data.
func (c *Codec) Decode(data []byte, types ...reflect.Type) (values []reflect.Value, err error) {
	defer catch(&err)
	d := decoder{Codec: c, data: data}
	for _, t := range types {
		v := reflect.New(t).Elem()
		d.value(v)
		values = append(values, v)
	}
	return values, nil
}

type decoder struct {
	*Codec
	data    []byte
	offset  int
	strings []string
	seen    []reflect.Value
}

const truncated = "the data is truncated"

func (d *decoder) number() uint64 {
	n, size := binary.Uvarint(d.data[d.offset:])
	if size <= 0 {
		panic(truncated)
	}
	d.offset += size
	return n
}

func (d *decoder) length() int {
	n := d.number()
	if n > uint64(len(d.data)-d.offset) {
		panic(truncated)
	}
	return int(n)
}

func (d *decoder) take(n int) []byte {
	d.offset += n
	return d.data[d.offset-n : d.offset]
}

func (d *decoder) value(v reflect.Value) {
	switch kind := v.Kind(); {
	case kind == reflect.String:
		v.SetString(d.text())
	case kind == reflect.Struct:
		for i := range v.NumField() {
			d.value(field(v, i))
		}
	case kind == reflect.Array:
		d.elements(v)
	case v.CanInt():
		v.SetInt(int64(d.number()))
	case v.CanUint():
		v.SetUint(d.number())
	case v.CanFloat():
		v.SetFloat(math.Float64frombits(d.number()))
	case kind == reflect.Bool:
		v.SetBool(d.number() != 0)
	default:
		d.tagged(v)
	}
}

func (d *decoder) tagged(v reflect.Value) {
	switch tag := d.number(); {
	case tag == tagZero:
		v.SetZero()
	case tag >= tagSeen:
		v.Set(d.seen[tag-tagSeen])
	case tag == tagReplaced:
		v.Set(reflect.ValueOf(d.Import(d.typed().Interface(), v.Type())))
	case v.Kind() == reflect.Interface:
		v.Set(d.typed())
	default:
		v.Set(d.reference(v.Type()))
	}
}

func (d *decoder) typed() reflect.Value {
	name := d.text()
	t := d.Types[name]
	if t == nil {
		panic("type " + name + " is not registered")
	}
	v := reflect.New(t).Elem()
	d.value(v)
	return v
}

func (d *decoder) text() string {
	switch tag := d.number(); tag {
	case tagZero:
		return ""
	case tagNew:
		s := string(d.take(d.length()))
		d.strings = append(d.strings, s)
		return s
	default:
		return d.strings[tag-tagSeen]
	}
}

// reference records a value before decoding its content, which may refer back to the value.
func (d *decoder) reference(t reflect.Type) (v reflect.Value) {
	switch n := d.length(); t.Kind() {
	case reflect.Pointer:
		v = reflect.New(t.Elem())
		d.seen = append(d.seen, v)
		d.value(v.Elem())
	case reflect.Map:
		v = reflect.MakeMapWithSize(t, n)
		d.seen = append(d.seen, v)
		key, element := reflect.New(t.Key()).Elem(), reflect.New(t.Elem()).Elem()
		for range n {
			d.value(key)
			d.value(element)
			v.SetMapIndex(key, element)
		}
	default:
		v = reflect.MakeSlice(t, n, n)
		d.seen = append(d.seen, v)
		if t.Elem().Kind() == reflect.Uint8 {
			copy(v.Bytes(), d.take(n))
		} else {
			d.elements(v)
		}
	}
	return v
}

func (d *decoder) elements(v reflect.Value) {
	for i := range v.Len() {
		d.value(v.Index(i))
	}
}
