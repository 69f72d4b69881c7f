package sim

import (
	"context"
	"time"
)

// Marks of progress that are events.
var marks = []struct {
	name string
	part float64
}{{"half", 0.5}, {"99%", 0.99}, {"all", 1}}

// began notes that a release is under way.
func (s *Sim) began(release string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.releases[release] == nil {
		s.releases[release] = &progress{began: time.Now(), said: map[string]bool{}}
		s.event("release seen", map[string]any{"release": release})
	}
}

func (s *Sim) count(release string, step func(*progress)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.releases[release]
	if p == nil {
		return
	}
	step(p)
	for _, m := range marks {
		need := int(m.part * float64(s.cfg.Sites))
		for what, n := range map[string]int{"accepted": p.accepted, "active": p.active} {
			if key := what + " by " + m.name; n >= need && !p.said[key] {
				p.said[key] = true
				s.event(key, map[string]any{"release": release, "sites": n, "sinceFirst": time.Since(p.began).Seconds()})
			}
		}
	}
}

func (s *Sim) event(name string, facts map[string]any) {
	if s.cfg.Event != nil {
		s.cfg.Event(name, facts)
	}
}

// Figures are counts at one moment.
type Figures struct {
	Sites     int     `json:"sites"`
	Enrolled  int64   `json:"enrolled"`
	Online    int64   `json:"online"`
	Failed    int64   `json:"failed"`
	Payload   int64   `json:"payloadBytes"`   // of TCP
	Estimated int64   `json:"estimatedBytes"` // with what TCP and IP add
	Blobs     int64   `json:"blobs"`
	BlobBytes int64   `json:"blobBytes"`
	PerDay    float64 `json:"bytesPerSiteAndDay"` // at the pace since the figures before
	Error     string  `json:"lastError,omitempty"`
}

// Figures returns them.
func (s *Sim) Figures() Figures {
	f := Figures{Sites: s.cfg.Sites, Enrolled: s.enrolled.Load(), Online: s.online.Load(), Failed: s.failed.Load(), Blobs: s.blobRequests.Load(), BlobBytes: s.blobBytes.Load()}
	f.Payload, f.Estimated = s.meter.total()
	s.mu.Lock()
	defer s.mu.Unlock()
	f.Error = s.lastErr
	return f
}

// lostBelow is the share of sites online below which the hub counts as lost. The loss of one replica of several counts.
const lostBelow = 0.9

// watch tells when sites have lost the hub and when they are back.
func (s *Sim) watch(ctx context.Context) {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	said := map[string]bool{}
	var lost time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		online := float64(s.online.Load()) / float64(max(1, s.cfg.Sites))
		if online < lostBelow && (said["online all"] || said["online 99%"]) {
			lost, said = time.Now(), map[string]bool{}
			s.event("hub lost", map[string]any{"online": s.online.Load()})
		}
		for _, m := range marks {
			if key := "online " + m.name; online >= m.part && !said[key] {
				said[key] = true
				facts := map[string]any{"online": s.online.Load()}
				if !lost.IsZero() {
					facts["sinceLost"] = time.Since(lost).Seconds()
				}
				s.event(key, facts)
			}
		}
	}
}
