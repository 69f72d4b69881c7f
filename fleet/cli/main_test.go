package cli_test

import (
	"errors"
	"log"
	"os"
	"testing"
)

// TestMain keeps the key that `fleet init` makes out of the developer's own configuration.
func TestMain(m *testing.M) {
	config, err := os.MkdirTemp("", "config")
	if err := errors.Join(err, os.Setenv("XDG_CONFIG_HOME", config)); err != nil {
		log.Fatal(err)
	}
	m.Run()
	if err := os.RemoveAll(config); err != nil {
		log.Fatal(err)
	}
}
