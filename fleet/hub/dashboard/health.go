package dashboard

import "time"

// Health is how a site is, in one word for a colour. The numbers are part of what browsers are sent.
type Health int

// The healths of a site. Every site has exactly one.
const (
	Healthy    Health = iota // reached, everything well
	Changing                 // reached, on its way to something newer
	Failing                  // reached, an app is not well
	Away                     // not reached, for no longer than it may be
	Lost                     // not reached for longer than that
	Never                    // has never been there
	Revoked                  // shut out
	RolledBack               // reached, well with the last good release after a newer one has failed there
	Short                    // reached, no app fails, but a node is down, a volume lacks a copy, a backup is overdue or the main link is down
	healths
)

var healthNames = [healths]string{"healthy", "changing", "failing", "away", "lost", "new", "revoked", "back", "short"}

// String returns the word.
func (h Health) String() string {
	if h < 0 || h >= healths {
		return "unknown"
	}
	return healthNames[h]
}

// Phases of a site, as its object says them.
const (
	phaseConnected = "Connected"
	phaseAway      = "Away"
	phaseRevoked   = "Revoked"
	phaseUnknown   = "Unknown" // its region does not reach the hub
)

// MayBeAway is how long a site may be unreachable that says nothing else about it.
const MayBeAway = 24 * time.Hour

// Site is what the overview knows of a site.
type Site struct {
	Name         string
	Labels       map[string]string // shared; nobody changes it
	Phase        string
	Since        time.Time // of the phase
	MayBeAwayFor time.Duration
	// Desired and Current are releases; Generation is what the site has accepted of DesiredGeneration.
	Desired, Current              string
	Generation, DesiredGeneration int64
	Apps, AppsReady, AppsFailed   int
	Message                       string
	Pinned, Suspended             bool
	// RolledBack tells that the site has left the newest release of some app by itself. AppsFailed are without those.
	RolledBack bool
	// Boxes and BoxesDown are as the site said last. Uplink is on the site's own page alone, which is fetched again when its row is sent.
	Boxes, BoxesDown int
	Uplink           string
	// Hold is the reason for which the site postpones changes, if it does.
	Hold string
	// Metered is set while the site is on its backup link.
	Metered bool
	// StorageProblem is what is wrong with the site's volumes or backups. VolumeDown is set if a volume takes no writes.
	StorageProblem string
	VolumeDown     bool
	// Verdict is the site's own answer to whether it can trade.
	Verdict Verdict
	// ShopName is the site's variable shopName, by which the filter finds the site too.
	ShopName string
	// NoRelease is set until the site has run a release in full.
	NoRelease bool
	// DeviceProblem is set while a device is beyond a limit, silent or failing.
	DeviceProblem string
}

// awaitsRelease is true for a site that has neither a release nor a verdict to show that it works.
func (s *Site) awaitsRelease() bool { return s.NoRelease && s.Verdict.Answer != answerYes }

// Health returns how a site is at a time.
func (s *Site) Health(now time.Time) Health {
	verdict := s.Verdict.at(now)
	switch s.Phase {
	case phaseRevoked:
		return Revoked
	case phaseAway, phaseUnknown:
		if verdict == answerNo || verdict == answerRisk { // a server without quorum still reaches the hub
			return Failing
		}
		allowed := s.MayBeAwayFor
		if allowed <= 0 {
			allowed = MayBeAway
		}
		if now.Sub(s.Since) > allowed {
			return Lost
		}
		return Away
	case phaseConnected:
		switch {
		case verdict == answerNo, s.AppsFailed > 0, s.VolumeDown, s.Boxes > 0 && s.BoxesDown == s.Boxes:
			return Failing
		case verdict == answerRisk, s.BoxesDown > 0, s.StorageProblem != "", s.Metered, s.DeviceProblem != "":
			return Short
		case s.RolledBack && s.Generation == s.DesiredGeneration:
			return RolledBack
		case s.Generation != s.DesiredGeneration || s.AppsReady < s.Apps || verdict == answerUnknown && !s.Verdict.Empty, s.awaitsRelease():
			return Changing
		}
		return Healthy
	}
	return Never
}

// Cause is why a site is not well, in words that are the same for all sites with the same trouble; empty when it is well.
func (s *Site) Cause(h Health) string {
	switch h {
	case Failing, Short, Changing, RolledBack:
		return s.trouble()
	case Lost:
		return "offline for longer than allowed"
	}
	return ""
}

// trouble is the cause at a site that is reached. A box comes first: it may be why an app fails.
func (s *Site) trouble() string {
	switch v := &s.Verdict; {
	case v.Answer == answerNo:
		return Cause("cannot trade: "+v.Text, s.Name)
	case v.Answer == answerRisk && (s.Phase == phaseAway || s.BoxesDown == 0 && s.AppsFailed == 0):
		return Cause(v.Text, s.Name)
	case s.BoxesDown == 0 && s.AppsFailed == 0 && s.StorageProblem != "":
		return Cause(s.StorageProblem, s.Name)
	case s.BoxesDown == 0 && s.AppsFailed == 0 && s.DeviceProblem != "":
		return s.DeviceProblem
	case s.BoxesDown == 0 && s.AppsFailed == 0 && s.Metered:
		return "on the backup link, which is metered"
	case s.BoxesDown == 0 && s.Message == "" && s.awaitsRelease():
		return "no release yet"
	case s.BoxesDown == 0:
		return Cause(s.Message, s.Name)
	case s.BoxesDown == s.Boxes:
		return "no node is ready"
	case s.Message != "" && (s.AppsFailed > 0 || s.RolledBack):
		return "a node is down; " + Cause(s.Message, s.Name)
	}
	return "a node is down"
}
