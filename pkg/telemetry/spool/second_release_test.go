package spool_test

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/internal/releasedtest"
	"github.com/atollhq/atoll/pkg/telemetry/spool"
)

func TestSpoolsOfTheSecondRelease(t *testing.T) {
	f := releasedtest.Open(t, "882947c5/shop.tar.zst")
	oldest := func(stream telemetry.Stream) []byte {
		dir := "node/agent/telemetry/" + stream.String()
		var state struct{ ID uint64 }
		f.Must(json.Unmarshal(f.Read(dir+"/state.json"), &state))
		s, err := spool.Open(f.Path(dir))
		f.Must(err)
		offer, _, err := s.Offer(spool.Limits{Records: 100, Items: 1 << 20, PlainBytes: 1 << 30})
		f.Must(err)
		// With another ID the hub would forward batches twice.
		if len(offer.Records) == 0 || offer.Spool != state.ID || s.Dropped() != (spool.Dropped{}) {
			t.Fatalf("%s: spool %d offers %d records as %d, and dropped %+v", stream, state.ID, len(offer.Records), offer.Spool, s.Dropped())
		}
		plain, err := telemetry.Decompress(offer.Records[0].Data)
		f.Must(err)
		return plain
	}

	series, err := telemetry.DecodeSeries(oldest(telemetry.NodeMetrics))
	f.Must(err)
	if !slices.ContainsFunc(series, func(s telemetry.Series) bool {
		return slices.Contains(s.Labels, telemetry.Label{Name: "__name__", Value: "atoll_build_info"}) && s.Samples[0].Value == 1
	}) {
		t.Errorf("no atoll_build_info in %v", series)
	}
	logs, err := telemetry.DecodeLogs(oldest(telemetry.PodLogs))
	f.Must(err)
	if len(logs) != 1 || logs[0].Pod != "office-0" || logs[0].Lines[0].Text != "the office is open" {
		t.Errorf("the logs are %+v", logs)
	}
}
