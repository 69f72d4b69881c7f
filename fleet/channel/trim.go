package channel

import (
	"bytes"
	"crypto/tls"
	"reflect"
)

// trimTLS frees the read buffers of a TLS connection if they are empty, and reports whether it did. No read may be
// under way.
//
// The buffers stay as large as the largest burst that the site has ever sent: 7 KiB on average, which is a quarter of
// all that the hub holds for a site. crypto/tls has no call for this, so its fields are found by name and type. If a Go
// release changes them, nothing is freed and TestTrimTLS fails.
func trimTLS(conn *tls.Conn) bool {
	fields := reflect.ValueOf(conn).Elem()
	records, handshake := field[bytes.Buffer](fields, "rawInput"), field[bytes.Buffer](fields, "hand")
	plain := field[bytes.Reader](fields, "input") // refers to the memory of records
	if records == nil || handshake == nil || plain == nil || records.Len()+handshake.Len()+plain.Len() > 0 {
		return false
	}
	*records, *handshake, *plain = bytes.Buffer{}, bytes.Buffer{}, bytes.Reader{}
	return true
}

// field returns the address of a struct's field, or nil if there is none of that name and type.
func field[T any](of reflect.Value, name string) *T {
	f := of.FieldByName(name)
	if !f.IsValid() || f.Type() != reflect.TypeFor[T]() {
		return nil
	}
	return (*T)(f.Addr().UnsafePointer())
}
