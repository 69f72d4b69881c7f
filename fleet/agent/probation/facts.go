package probation

import "context"

// App is what the worker knows of the active release of an app.
type App struct {
	Phase Phase
	Role  Role
	// Interrupts is set while a Starting app runs a hook or a Job, or has replaced all ready pods of a workload.
	Interrupts bool
	// Starts are the objects for which a Starting app waits.
	Starts []Start
	// Upgrades is set for the app with the ClusterVersion, once the worker has read its bundle.
	Upgrades bool
}

// Phase is how far the worker has come with the active release of an app.
type Phase int

// The phases.
const (
	// Blocked releases wait for something else, or cannot be applied.
	Blocked Phase = iota
	// Starting releases replace pods or run hooks. That excuses an outage until the app's deadline, or until one
	// of its Starts is stuck.
	Starting
	// Started releases have their full effect.
	Started
	// Withdrawn releases have failed their own health or metric rules, and the release before serves again.
	Withdrawn
)

// Role is what an app has to do with a sale.
type Role int

// The roles, the likeliest cause of an outage last.
const (
	// Unneeded apps have only workloads that are labelled as not needed to trade.
	Unneeded Role = iota - 1
	Unknown
	// Needed apps are labelled so, answer a trade check, or are a dependency of such an app.
	Needed
)

// Restarts finds out whether the site's pods could start again.
type Restarts interface {
	// Before is called before changes of these apps are activated, to note the trouble that the site has already.
	Before(ctx context.Context, apps []string) error
	// Broken says which pods could not start again because of the app's change or removal, or returns "". The judge
	// asks when the change is about to pass, and again after an error.
	Broken(ctx context.Context, app string) (string, error)
}
