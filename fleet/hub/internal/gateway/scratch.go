package gateway

import (
	"sync"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// scratch is the memory in which one site's desired state is put together and signed. With secrets that is tens of
// kilobytes for a response of a few hundred bytes, and a release needs it for every site.
type scratch struct {
	reported []wire.AppStatus
	sealed   []byte
	signed   []byte
}

// maxScratchBytes keeps the buffers of an unusually large site out of the pool.
const maxScratchBytes = 256 << 10

type scratchPool struct{ pool sync.Pool }

func (p *scratchPool) get() *scratch {
	if s, ok := p.pool.Get().(*scratch); ok {
		return s
	}
	return &scratch{}
}

// put must wait until the response is written, which refers to the buffers.
func (p *scratchPool) put(s *scratch) {
	if cap(s.signed) <= maxScratchBytes {
		p.pool.Put(s)
	}
}
