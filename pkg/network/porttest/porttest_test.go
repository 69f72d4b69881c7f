package porttest_test

import (
	"errors"
	"net"
	"syscall"
	"testing"

	"github.com/atollhq/atoll/pkg/network/porttest"
)

func TestAServerComesAndGoes(t *testing.T) {
	address := porttest.Reserve(t).String()
	for range 2 {
		if _, err := net.Dial("tcp", address); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Fatalf("without a server: %v", err)
		}
		l, err := net.Listen("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		conn.Close()
		l.Close()
	}
}

// Of so many ports that were only seen to be free, about ten would be given twice.
func TestNoPortIsGivenTwice(t *testing.T) {
	given := map[uint16]bool{}
	for range 400 {
		port := porttest.Reserve(t).Port()
		if given[port] {
			t.Fatalf("%d was given before", port)
		}
		given[port] = true
	}
}
