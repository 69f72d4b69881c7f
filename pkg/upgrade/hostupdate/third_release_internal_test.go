package hostupdate

import (
	"testing"

	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestRecordsOfTheThirdRelease(t *testing.T) {
	f := releasedtest.Open(t, "806ea0a9/shop.tar.zst")
	var r record
	f.Must(decode(f.Read("host-update.json"), &r))
	h := Host{StateFile: f.Path("node/agent/host-update.json")}
	if err := h.load(); err != nil || !h.last.Done || len(r.Updated) != 1 {
		t.Errorf("the site has %+v, and the node %+v, %v", r, h.last, err)
	}
}
