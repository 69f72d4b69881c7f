package enrol_test

import (
	"testing"

	"github.com/atollhq/atoll/fleet/internal/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }
