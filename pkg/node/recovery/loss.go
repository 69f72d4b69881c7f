package recovery

import (
	"context"
	"time"

	"github.com/atollhq/atoll/internal/contract/survivor"
	"github.com/atollhq/atoll/pkg/node/layout"
)

const (
	observeEvery = 5 * time.Second
	// saveEvery spares the flash disk. After a power cut, the stored time is at most this much too early.
	saveEvery = 30 * time.Second
)

// storedContact treats a file that is missing or unreadable as an unknown time, which makes every backup count as newer.
func storedContact(p layout.Paths) survivor.Contact {
	if contact, _ := survivor.Read[survivor.Contact](p.QuorumContact); contact != nil {
		return *contact
	}
	return survivor.Contact{}
}

// markRecovered leaves the record that the recovered site compares its backups with.
func markRecovered(p layout.Paths) (survivor.Contact, error) {
	// The mark of an earlier run has not reached the datastore, and its survivor was no more current than this one.
	if earlier, _ := survivor.Read[survivor.Recovery](p.Recovered); earlier != nil {
		return earlier.Contact, nil
	}
	contact := storedContact(p)
	return contact, survivor.Write(p.Recovered, survivor.Recovery{At: time.Now().UTC(), Contact: contact})
}

// DescribeLoss says what a recovery of the stopped server with this data directory would lose.
func DescribeLoss(dataDir string) string { return storedContact(layout.New(dataDir)).Describe() }

// observe advances the contact. The order matters: each time is taken before the state that it vouches for is read.
func (s *Service) observe(ctx context.Context) {
	s.observing.Lock()
	defer s.observing.Unlock()
	site := s.site.Load()
	if site == nil || !site.Store.Status().Serving {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, observeEvery)
	defer cancel()
	quorum := time.Now().UTC()
	if site.Store.Status().Group.Leader == 0 || site.Store.Confirm(ctx) != nil {
		// A backup that this server's datastore knows of was made while the server was in touch. Without this, one that
		// was made just before the quorum was lost would pass for newer than the copies.
		if quorum, _ = site.Backups.NewestBackup(ctx); !quorum.After(s.currentContact().Quorum) {
			quorum = time.Time{}
		}
	}
	copies, err := site.Copies(ctx)
	if err != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.contact = s.contact.Advance(quorum, copies)
}

func (s *Service) currentContact() survivor.Contact {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.contact
}
