package a

import (
	"testing"

	"github.com/atollhq/atoll/tests/together/testdata/cycle"
)

func TestInternal(t *testing.T) { t.Log("answer", answer(), cycle.Name) }
