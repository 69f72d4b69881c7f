package route_test

import (
	"bytes"
	"testing"

	"github.com/atollhq/atoll/internal/releasedtest"
	"github.com/atollhq/atoll/pkg/ingress/route"
)

func TestTableOfTheSecondRelease(t *testing.T) {
	f := releasedtest.Open(t, "882947c5/shop.tar.zst")
	table, err := route.Parse(f.Read("node/agent/ingress/routes.json"))
	f.Must(err)
	again, err := route.Marshal(table)
	f.Must(err)
	if len(table.Listeners) != 2 || !bytes.Contains(again, []byte("shop/till")) {
		t.Errorf("the table reads as %s", again)
	}
}
