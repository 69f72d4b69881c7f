// Package fitness finds the server that works worse than its peers, whatever the reason.
//
// Every server asks every other for a Report once a second. An answer needs the link, the CPU and atoll, and says
// whether the server's disk, runtime and replicator do their work. Each observer keeps a Record of the last minutes,
// and passes it on in its own reports, so that all servers compare the same figures. Package failover acts on the
// resulting Standing. Nothing is on disk. pkg/failover/UNFIT.md has the rules and their reasons.
//
// The replicator imports this package, which therefore must not import Kubernetes' API.
package fitness

import (
	"errors"
	"time"
)

// Path is where a server serves its Report.
const Path = "/v1-atoll/fitness"

// Trouble is work that a server cannot do. The texts contain no figures, because they are stored in the Node.
type Trouble struct {
	Cause  string `json:"cause"` // follows the server's name, as in "n2: its disk is read-only"
	Remedy string `json:"remedy,omitempty"`
	// Delay is how long the work has waited. It is zero for work that has failed.
	Delay time.Duration `json:"delay,omitempty"`
	// Symptom is set if a bad link or a starved CPU would also cause this trouble.
	Symptom bool `json:"symptom,omitempty"`
}

// Exists reports whether t is not the zero value.
func (t Trouble) Exists() bool { return t.Cause != "" }

// Definite reports whether work has failed for a reason that is surely the server's own.
func (t Trouble) Definite() bool { return t.Exists() && t.Delay == 0 && !t.Symptom }

// Order tells a server to stop pods that will run elsewhere. An ID is never used twice.
type Order struct {
	ID   string   `json:"id"`
	Pods []string `json:"pods,omitempty"` // UIDs
}

// Statement is what atoll or the replicator says about its own server. It crosses releases: add fields, and never
// change what one means.
type Statement struct {
	Trouble Trouble `json:"trouble,omitzero"`
	Stopped string  `json:"stopped,omitempty"` // the ID of the last Order that was carried out
}

// Report is a server's answer to its peers. It crosses releases as Statement does.
type Report struct {
	Statement
	Starting bool `json:"starting,omitempty"`
	Stopping bool `json:"stopping,omitempty"`
	Quorum   bool `json:"quorum,omitempty"` // the server knows a leader
	// Recovered says that work has just been slow, perhaps between two questions. It asks for more of them.
	Recovered bool `json:"recovered,omitempty"`
	// Suspicion explains late answers, and counts against the server only together with them.
	Suspicion Trouble           `json:"suspicion,omitzero"`
	Records   map[string]Record `json:"records,omitempty"` // of the other servers
	// Orders are passed on, because the server that must obey one may be unable to read the API.
	Orders map[string]Order `json:"orders,omitempty"`
}

// Record is how one server has lately done, as another has seen it.
type Record struct {
	Recent Tally `json:"recent,omitzero"` // of recentWindow
	Long   Tally `json:"long,omitzero"`   // of longWindow
	// Failing is set if the server has missed a proof within the last two seconds.
	Failing bool    `json:"failing,omitempty"`
	Trouble Trouble `json:"trouble,omitzero"` // the most likely cause
	Stopped string  `json:"stopped,omitempty"`
}

// Tally adds up the time that a server has spent in each condition.
type Tally struct {
	// Troubled is the time with a Trouble that the observer did not share. Hindered also includes shared trouble.
	Troubled time.Duration `json:"troubled,omitempty"`
	Hindered time.Duration `json:"hindered,omitempty"`
	// Late is the time spent waiting for late answers. An unbroken absence adds only its first seconds here, and the
	// rest to Absent, since one absence may be a restart.
	Late   time.Duration `json:"late,omitempty"`
	Absent time.Duration `json:"absent,omitempty"`
	// Excused is the time of announced restarts, and what a server missed before its return to work.
	Excused time.Duration `json:"excused,omitempty"`
	// Strained is the time with answers that were neither prompt nor late.
	Strained time.Duration `json:"strained,omitempty"`
	// Crashes counts the ends of atoll that no announced stop came before.
	Crashes int `json:"crashes,omitempty"`
}

func (t Tally) missed() time.Duration { return t.Late + t.Absent }

var (
	// ErrUnsupported means that a server runs a release without reports.
	ErrUnsupported = errors.New("the server sends no fitness reports")
	// ErrHung means that the kernel has accepted a connection for the replicator, which has not answered.
	ErrHung = errors.New("the replicator does not answer")
	// ErrGone means that the server's kernel has refused the connection for the replicator.
	ErrGone = errors.New("the replicator does not run")
)
