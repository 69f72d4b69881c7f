package route_test

import (
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
	"github.com/atollhq/atoll/pkg/ingress/route"
)

func TestStoredTable(t *testing.T) {
	stored := releasedtest.Read(t, "993c5ade/site/routes.json")
	table, err := route.Parse(stored)
	checktest.NoError(t, err)
	releasedtest.Whole(t, stored, table)
}
