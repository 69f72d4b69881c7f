package discovery_test

import (
	"errors"
	"net/netip"
	"reflect"
	"strings"
	"testing"

	"github.com/atollhq/atoll/pkg/formation/discovery"
)

func sealer(t testing.TB, key, site byte) *discovery.Sealer {
	t.Helper()
	k := make([]byte, 32)
	k[0] = key
	s, err := discovery.NewSealer(k, [8]byte{site})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

var hello = discovery.Announcement{
	Box: strings.Repeat("ab", 32), Instance: 7, Name: "till-1", Port: 6443, State: "accepted", Group: 1<<63 + 1,
	Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("2001:db8::1")},
}

func TestPackets(t *testing.T) {
	a := sealer(t, 1, 1)
	packet, err := a.Seal(hello)
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(packet), "till-1") {
		t.Error("the name can be read by everybody")
	}
	got, err := sealer(t, 1, 1).Open(packet)
	if err != nil || !reflect.DeepEqual(got, hello) {
		t.Errorf("%v: %+v", err, got)
	}
	again, err := a.Seal(hello)
	if err != nil || string(again) == string(packet) {
		t.Errorf("the same packet twice: %v", err)
	}
	if _, err := sealer(t, 2, 2).Open(packet); !errors.Is(err, discovery.ErrOtherSite) {
		t.Errorf("other site: %v", err)
	}
	if _, err := sealer(t, 2, 1).Open(packet); !errors.Is(err, discovery.ErrForged) {
		t.Errorf("other key: %v", err)
	}
	for i := range packet {
		spoiled := []byte(string(packet))
		spoiled[i] ^= 1
		if _, err := a.Open(spoiled); err == nil {
			t.Errorf("byte %d was changed and nobody noticed", i)
		}
		if _, err := a.Open(packet[:i]); err == nil {
			t.Errorf("cut at %d", i)
		}
	}
	long := hello
	long.Name = strings.Repeat("x", 2000)
	if _, err := a.Seal(long); err == nil {
		t.Error("a packet of any length")
	}
	for _, bad := range []discovery.Announcement{{}, {Box: hello.Box}, {Box: "short", Port: 1}} {
		packet, err := a.Seal(bad)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := a.Open(packet); err == nil {
			t.Errorf("%+v is taken", bad)
		}
	}
}

func FuzzOpen(f *testing.F) {
	s := sealer(f, 1, 1)
	packet, err := s.Seal(hello)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(packet)
	f.Fuzz(func(t *testing.T, data []byte) {
		// Each process of the fuzzer seals with its own nonce, so the seed differs from packet.
		if a, err := s.Open(data); err == nil && !reflect.DeepEqual(a, hello) {
			t.Errorf("taken: %+v", a)
		}
	})
}
