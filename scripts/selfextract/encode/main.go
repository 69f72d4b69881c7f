// Command encode writes a binary to stdout in the form of package branch, which compresses better.
//
//	encode ATOLL > FILE
package main

import (
	"bytes"
	"debug/elf"
	"fmt"
	"os"

	"github.com/atollhq/atoll/scripts/selfextract/branch"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: encode ATOLL > FILE")
		os.Exit(2)
	}
	if err := encode(os.Args[1]); err != nil {
		fmt.Fprintf(os.Stderr, "encode %s: %v\n", os.Args[1], err)
		os.Exit(1)
	}
}

func encode(path string) error {
	file, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	parsed, err := elf.NewFile(bytes.NewReader(file))
	if err != nil {
		return err
	}
	var code branch.Code
	if text := parsed.Section(".text"); text != nil {
		code.From, code.To = int(text.Offset), int(text.Offset+text.Size)
	}
	switch parsed.Machine {
	case elf.EM_X86_64:
		code.Filter = branch.AMD64
	case elf.EM_AARCH64:
		code.Filter = branch.ARM64
	}
	return branch.Encode(os.Stdout, file, code)
}
