// Command images packs the suite's echo server into one image archive for each name that the suite's manifests use.
//
//	images ECHO_BINARY DIRECTORY
package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/atollhq/atoll/tests/images"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "Error:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) != 2 {
		return errors.New("usage: images ECHO_BINARY DIRECTORY")
	}
	for i, ref := range []string{
		"registry.k8s.io/gateway-api/conformance/echo-basic:v0.1.0",
		"registry.k8s.io/gateway-api/conformance/echo-basic:v0.2.0",
	} {
		var archive bytes.Buffer
		if err := images.Pack(&archive, images.Image{Ref: ref}, args[0]); err != nil {
			return fmt.Errorf("pack %s: %w", ref, err)
		}
		if err := os.WriteFile(filepath.Join(args[1], fmt.Sprintf("echo-%d.tar", i)), archive.Bytes(), 0o644); err != nil {
			return err
		}
	}
	return nil
}
