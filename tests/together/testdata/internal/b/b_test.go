// Package b has only a test, which fails.
package b

import "testing"

func TestFails(t *testing.T) { t.Error("wrong") }
