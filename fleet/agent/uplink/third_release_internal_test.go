package uplink

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestLinkOfTheThirdRelease(t *testing.T) {
	f := releasedtest.ThirdShop(t)
	kv := recordstest.NewKV()
	for key, value := range f.Values("/atoll/fleet/") {
		_, err := kv.Put(t.Context(), strings.TrimPrefix(key, "/atoll/fleet/"), value, -1)
		f.Must(err)
	}
	if link, err := Read(t.Context(), kv); err != nil || link.Interface == "" {
		t.Errorf("the link is %+v, %v", link, err)
	}
}
