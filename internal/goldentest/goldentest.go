// Package goldentest has the flag by which tests rewrite their golden files. It is declared once, because the tests of
// many packages share a binary (tests/together).
package goldentest

import "flag"

// Update is set by `go test -update`.
var Update = flag.Bool("update", false, "rewrite golden files and generated pages")
