package survivor

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
)

// Format is that of a stored Contact, Recovery or Request.
const Format = versioned.Format(1)

// Choice is a person's decision about the volumes that have a backup newer than the survivor's copy.
type Choice string

// The choices. The empty one means that nobody has chosen.
const (
	UseCopy   Choice = "copy"
	UseBackup Choice = "backup"
)

// Check accepts the two choices and the empty one.
func (c Choice) Check() error {
	if c == "" || c == UseCopy || c == UseBackup {
		return nil
	}
	return remedy.Wrap(fmt.Errorf("there is no choice %.20q", c), "choose backup or copy")
}

// Recovery is a site's record of its last recovery from quorum loss.
type Recovery struct {
	At      time.Time `json:"at"`
	Contact Contact   `json:"contact"`
	// Earlier is the survivor of an earlier recovery that was not settled. Backups are compared with that one.
	Earlier *Contact `json:"earlier,omitempty"`
	Use     Choice   `json:"use,omitempty"`
	// Reopen is a person's consent that volumes go on with a copy that is behind. It ends for each volume that has been
	// Opened, so that it does not cover a later failure.
	Reopen bool     `json:"reopen,omitempty"`
	Opened []string `json:"opened,omitempty"`

	// Compared is set once Newer is known, which needs the backups' destination.
	Compared bool     `json:"compared,omitempty"`
	Newer    []Backup `json:"newer,omitempty"`
	// Problem says why the last step failed.
	Problem string `json:"problem,omitempty"`
	// Damaged is set if the choice is open again because the backup has failed its verification.
	Damaged bool `json:"damaged,omitempty"`
}

// Backup is the backup of one claim, which is newer than the survivor's copy.
type Backup struct {
	Claim string    `json:"claim"` // NAMESPACE/CLAIM
	Name  string    `json:"name"`
	Taken time.Time `json:"taken"`
	// Restored is set once the backup has taken the copy's place. The volume may still be filling.
	Restored bool `json:"restored,omitempty"`
}

func (b Backup) String() string {
	return fmt.Sprintf("backup %s has volume %s as of %s", b.Name, b.Claim, Stamp(b.Taken))
}

// Baseline is what backups are compared with.
func (r Recovery) Baseline() Contact {
	if r.Earlier != nil {
		return *r.Earlier
	}
	return r.Contact
}

// Pending returns the newer backups that have been neither restored nor turned down.
func (r Recovery) Pending() []Backup {
	if r.Use == UseCopy {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(r.Newer), func(b Backup) bool { return b.Restored })
}

// Open reports whether the site waits for a person's choice.
func (r Recovery) Open() bool { return r.Use == "" && len(r.Pending()) > 0 }

// PausesBackups reports whether a new backup could displace a better one.
func (r Recovery) PausesBackups() bool { return !r.Compared || len(r.Pending()) > 0 }

// Undecided reports whether a backup may still take the place of a claim's copy.
func (r Recovery) Undecided(claim string) bool {
	return (r.Use != UseCopy && !r.Compared) || slices.ContainsFunc(r.Pending(), func(b Backup) bool { return b.Claim == claim })
}

// Withholds reports whether pods must stay off a claim, because what they wrote would be replaced.
func (r Recovery) Withholds(claim string) bool { return r.Use == UseBackup && r.Undecided(claim) }

// Path takes a Request by POST on a server's status socket, and answers with a Report.
const Path = "/v1/recovery"

// ErrStarting means that a server cannot answer a Request yet.
var ErrStarting = errors.New("the datastore does not run on this node")

// Request is a step of a recovery on a running server. The zero value only asks for a Report.
type Request struct {
	// Begin restarts atoll, which recovers the server unless the safety checks refuse.
	Begin bool `json:"begin,omitempty"`
	// Use goes with Begin, or settles an open choice.
	Use Choice `json:"use,omitempty"`
	// Reopen becomes Recovery.Reopen.
	Reopen bool `json:"reopen,omitempty"`
	// Alive are the site's servers that have a rescue channel. The hub sets it.
	Alive []string `json:"alive,omitempty"`
}

// Report is a server's view of a recovery.
type Report struct {
	Node    string  `json:"node"`
	Quorum  bool    `json:"quorum"`
	Contact Contact `json:"contact"`
	// Obstacle says why Begin would be refused now, and Refused why the last one was refused after the restart.
	Obstacle   *Problem `json:"obstacle,omitempty"`
	Refused    *Problem `json:"refused,omitempty"`
	Restarting bool     `json:"restarting,omitempty"`
	// Recovery is nil if the site was never recovered. Settled is set when it has no step left that needs no person.
	Recovery *Recovery `json:"recovery,omitempty"`
	Settled  bool      `json:"settled,omitempty"`
}

// Problem is an error on its way to another process.
type Problem struct {
	Cause  string `json:"cause"`
	Remedy string `json:"remedy,omitempty"`
}

// ProblemOf converts an error; nil stays nil.
func ProblemOf(err error) *Problem {
	if err == nil {
		return nil
	}
	return &Problem{Cause: err.Error(), Remedy: remedy.Of(err)}
}

// Err reverses ProblemOf.
func (p *Problem) Err() error {
	if p == nil {
		return nil
	}
	return remedy.Wrap(errors.New(p.Cause), "%s", p.Remedy)
}
