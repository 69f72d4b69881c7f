package forward

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"sync"

	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/telemetry/spool"
)

// batchBytes ends a record and a batch. Either can exceed it by one message.
const batchBytes = 512 << 10

// store is one server's spool of messages, and counts every message that is dropped. Records are not compressed, since
// most are smaller than a block of the file system.
type store struct {
	dir      string
	settings func() (telemetry.Settings, bool)
	findings findings

	mu    sync.Mutex
	spool *spool.Spool // nil until the first use
}

// use calls work with the open spool, and reports the messages that the spool dropped meanwhile. refusal says why
// messages were refused, if any were.
func (s *store) use(refusal telemetry.Outcome, work func(*spool.Spool) error) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.spool == nil {
		opened, err := spool.Open(s.dir)
		if err != nil {
			return fmt.Errorf("open the spool: %w", err)
		}
		s.spool = opened
	}
	before := s.spool.Dropped()
	err = work(s.spool)
	now := s.spool.Dropped()
	report := func(subject int, before, total int64, cause, try string) {
		if total > before {
			s.findings.set(subject, remedy.Wrap(fmt.Errorf("MQTT messages were dropped, %d so far: %s", total, cause), "%s", try))
		}
	}
	report(subjectFull, before.Full, now.Full, "the spool was full",
		"check that the site reaches a hub with a broker; raise spoolBytes or bytesPerDay in spec.mqtt.forward")
	report(subjectRefused, before.Refused, now.Refused, refusal.Cause, cmp.Or(refusal.Remedy, "read the hub's log"))
	report(subjectDamaged, before.Damaged, now.Damaged, "a file of the spool was damaged", "check the node's disk")
	return err
}

// append returns once the record and the count of oversized messages are synced.
func (s *store) append(record spool.Record, oversized telemetry.Outcome) error {
	limits, _ := s.settings()
	err := s.use(oversized, func(sp *spool.Spool) (err error) {
		if record.Items > 0 {
			// The last flush comes after forwarding was turned off, and must not shrink the spool to nothing.
			err = sp.Append(record, cmp.Or(limits.SpoolBytes, math.MaxInt64))
		}
		if err == nil && oversized.Refused > 0 {
			err = sp.CountRefused(oversized.Refused)
		}
		return err
	})
	if err != nil {
		err = remedy.Wrap(fmt.Errorf("MQTT messages cannot be stored, and wait in the site's broker: %w", err), "%s",
			cmp.Or(remedy.Of(err), "check that the file system of the data directory is writable and not full"))
	}
	s.findings.set(subjectDisk, err)
	return err
}

// Next implements ship.Source.
func (s *store) Next(context.Context, telemetry.Stream) (*telemetry.Batch, error) {
	var offer spool.Offer
	var ok bool
	err := s.use(telemetry.Outcome{}, func(sp *spool.Spool) (err error) {
		offer, ok, err = sp.Offer(spool.Limits{Records: 1000, Items: 2000, PlainBytes: batchBytes})
		return err
	})
	if !ok {
		return nil, err
	}
	var plain []byte
	for _, r := range offer.Records {
		plain = append(plain, r.Data...)
	}
	return &telemetry.Batch{
		Stream: telemetry.MQTT, Spool: offer.Spool, Last: offer.Last, Data: telemetry.Compress(plain), More: offer.More,
	}, nil
}

// Settle implements ship.Source.
func (s *store) Settle(_ context.Context, r telemetry.Receipt) error {
	if r.Outcome.Retry {
		return nil
	}
	return s.use(r.Outcome, func(sp *spool.Spool) error { return sp.Acknowledge(r.Spool, r.Last, max(0, r.Outcome.Refused)) })
}
