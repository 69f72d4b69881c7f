package command

import (
	"context"
	"slices"
	"time"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/retry"
)

// Phase is how far a Replacement has come.
type Phase string

// The phases, in their order.
const (
	Planned   Phase = "planned"   // the answer to a dry run
	Filling   Phase = "filling"   // the app runs on its present content
	Swapping  Phase = "swapping"  // the app is stopped, and there is no way back
	Starting  Phase = "starting"  // the claim has the other content, and the site does not trade yet
	Done      Phase = "done"      // with a Problem if the site did not trade again
	Failed    Phase = "failed"    // the claim has kept its volume
	Cancelled Phase = "cancelled" // as Failed
)

// Ended reports whether the site has stopped working on a replacement.
func (p Phase) Ended() bool { return p == Done || p == Failed || p == Cancelled }

// Replacement gives a claim other content: that of a backup, or what an earlier replacement has set aside. The site
// stores it, and `atoll backup restores -o json` prints it. Its fields are a promise.
type Replacement struct {
	ID        string `json:"id"`
	Namespace string `json:"namespace"`
	Claim     string `json:"claim"`
	// Either Backup names the backup, or Undoes is the ID of the earlier replacement.
	Backup string `json:"backup,omitempty"`
	Undoes string `json:"undoes,omitempty"`
	// Taken is the time of the other content. It lacks all later writes.
	Taken     time.Time `json:"taken"`
	SizeBytes int64     `json:"sizeBytes,omitempty"`

	// Volume gets the other content, and Former keeps the claim's. Without Former, the claim's volume is overwritten.
	Volume string `json:"volume"`
	Former string `json:"former,omitempty"`

	Phase Phase     `json:"phase"`
	Began time.Time `json:"began"`
	// Stopped is when the swap began, and so the time of the content of Former. HadPods is set if it stopped an app.
	Stopped time.Time `json:"stopped,omitzero"`
	HadPods bool      `json:"hadPods,omitempty"`
	Swapped time.Time `json:"swapped,omitzero"`
	// Problem says what the replacement waits for, or what has ended it.
	Problem *api.Problem `json:"problem,omitempty"`

	// Percent of the backup has arrived. Kept is set while Former is set aside. Neither is stored.
	Percent int  `json:"percent,omitempty"`
	Kept    bool `json:"kept,omitempty"`
}

// Name is NAMESPACE/CLAIM.
func (r Replacement) Name() string { return r.Namespace + "/" + r.Claim }

// Follow runs a request and passes the response to seen. If the request is about one replacement, Follow then passes on
// its state every second, until it has ended.
func Follow(ctx context.Context, do func(context.Context, Request) (Response, error), r Request, seen func(Response) error) error {
	for {
		response, err := do(ctx, r)
		if err == nil {
			err = seen(response)
		}
		i := slices.IndexFunc(response.Replacements, func(o Replacement) bool { return !o.Phase.Ended() })
		if err != nil || i < 0 || r.ID == "" || r.DryRun {
			return err
		}
		if r = (Request{Operation: Restores, ID: response.Replacements[i].ID}); !retry.Sleep(ctx, time.Second) {
			return ctx.Err()
		}
	}
}
