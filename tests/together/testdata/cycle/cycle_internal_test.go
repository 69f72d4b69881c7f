package cycle

import (
	"testing"

	"github.com/atollhq/atoll/tests/together/testdata/a"
)

func TestCycle(t *testing.T) { t.Log(a.Answer()) }
