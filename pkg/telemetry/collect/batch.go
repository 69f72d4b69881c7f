package collect

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/pkg/telemetry/spool"
)

// limitsOf keeps a batch of metrics short, because Prometheus refuses a whole request for one sample that is too old.
func limitsOf(stream telemetry.Stream) spool.Limits {
	if stream.IsLog() {
		return spool.Limits{Records: 1000, Items: telemetry.MaxItems, PlainBytes: 512 << 10}
	}
	return spool.Limits{Records: 30, Items: telemetry.MaxSeries, PlainBytes: maxNodeBytes}
}

// Next returns the oldest batch of a stream, or nil if there is none.
func (c *Collector) Next(_ context.Context, stream telemetry.Stream) (*telemetry.Batch, error) {
	offer, ok, err := c.offer(stream)
	if !ok {
		return nil, err
	}
	var plain []byte
	var scrapes []telemetry.Series
	for _, r := range offer.Records {
		data, err := telemetry.Decompress(r.Data)
		if stream.IsLog() {
			plain = append(plain, data...)
		} else if err == nil {
			var series []telemetry.Series
			series, err = telemetry.DecodeSeries(data)
			scrapes = append(scrapes, series...)
		}
		if err != nil {
			return nil, fmt.Errorf("read the spool of %s: %w", stream, err)
		}
	}
	if !stream.IsLog() {
		plain = telemetry.EncodeSeries(merge(scrapes))
	}
	return &telemetry.Batch{
		Node: c.cfg.Node, Stream: stream, Spool: offer.Spool, Last: offer.Last, Data: telemetry.Compress(plain), More: offer.More,
	}, nil
}

func (c *Collector) offer(stream telemetry.Stream) (spool.Offer, bool, error) {
	if int(stream) >= len(c.spools) {
		return spool.Offer{}, false, nil // the leader is newer
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.spools[stream]; s != nil {
		return s.Offer(limitsOf(stream))
	}
	return spool.Offer{}, false, nil
}

// merge joins series with equal labels. It sorts their samples, because the clock may have been set back.
func merge(scrapes []telemetry.Series) (merged []telemetry.Series) {
	index := map[string]int{}
	for _, s := range scrapes {
		key := s.Key()
		if i, ok := index[key]; ok {
			merged[i].Samples = append(merged[i].Samples, s.Samples...)
		} else {
			index[key], merged = len(merged), append(merged, s)
		}
	}
	for i, s := range merged {
		slices.SortStableFunc(s.Samples, func(a, b telemetry.Sample) int { return cmp.Compare(a.Millis, b.Millis) })
		merged[i].Samples = slices.CompactFunc(s.Samples, func(a, b telemetry.Sample) bool { return a.Millis == b.Millis })
	}
	return merged
}

// Settle deletes a batch that the receiver has taken or refused for good.
func (c *Collector) Settle(_ context.Context, r telemetry.Receipt) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if int(r.Stream) >= len(c.spools) || c.spools[r.Stream] == nil || r.Outcome.Retry {
		return nil
	}
	s := c.spools[r.Stream]
	before := s.Dropped()
	err := s.Acknowledge(r.Spool, r.Last, max(0, r.Outcome.Refused))
	if now := s.Dropped(); now.Refused > before.Refused {
		c.report("refused "+r.Stream.String(), refused(r.Stream, now.Refused, r.Outcome))
	} else if now.Damaged > before.Damaged {
		c.report("damaged "+r.Stream.String(), damaged(r.Stream, now.Damaged))
	}
	return err
}
