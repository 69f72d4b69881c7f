package podlogs

import (
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	recorder.Save(t, "site/log-positions.json", new(Follower).checkpoint(map[string]cursor{"shop_till_uid/till/0.log": recorder.Fill(cursor{})}))
}
