package replicator

import (
	"context"
	"sync"

	"github.com/atollhq/atoll/pkg/volume/control"
	"github.com/atollhq/atoll/pkg/volume/record"
)

// swaps are the changes of records that wait for atoll.
type swaps struct {
	changed func()

	mu      sync.Mutex
	lastID  uint64
	waiting map[uint64]*waitingSwap
}

type waitingSwap struct {
	request control.Swap
	answer  chan control.Answer
}

// swap waits for atoll's answer, also across restarts of atoll.
func (s *swaps) swap(ctx context.Context, old, next record.Record) (record.Record, error) {
	s.mu.Lock()
	s.lastID++
	w := &waitingSwap{request: control.Swap{ID: s.lastID, Old: old, Next: next}, answer: make(chan control.Answer, 1)}
	s.waiting[w.request.ID] = w
	s.mu.Unlock()
	s.changed()
	select {
	case answer := <-w.answer:
		return answer.Stored, answer.Error.Err()
	case <-ctx.Done():
		s.take(w.request.ID)
		s.changed()
		return record.Record{}, ctx.Err()
	}
}

func (s *swaps) answer(answer control.Answer) {
	if w := s.take(answer.ID); w != nil {
		w.answer <- answer
	}
}

func (s *swaps) take(id uint64) *waitingSwap {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.waiting[id]
	delete(s.waiting, id)
	return w
}

func (s *swaps) list() (list []control.Swap) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.waiting {
		list = append(list, w.request)
	}
	return list
}
