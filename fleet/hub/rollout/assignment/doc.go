// Package assignment decides which release of each app a site is assigned, and when. It derives that from the stored
// rollouts and the sites' reports, does no I/O and reads no clock.
//
// Package draft decides which rollouts a release gets, and package rollout which sites go next. Package rolloutctl
// carries out what this package decides. ../../DESIGN.md shows how they fit together.
//
// # An example
//
// A fleet has the apps menu and pos, and pos has a strategy of its own. Three commits make three releases:
//
//	release   menu  pos  rollouts
//	r-000001  m1    p1   r-000001 (menu), done; r-000001-pos (pos), done
//	r-000002  m1    p2   r-000002 (no apps), done; r-000002-pos (pos), in its first wave
//	r-000003  m2    p2   r-000003 (menu), done
//
// A release gets rollouts only for the apps that it changes, and always a main rollout, which has its name. The Ledger
// holds all five, and derives the following.
//
// The current rollout of an app is the newest one that changed it and has started: r-000003 for menu, and r-000002-pos
// for pos. Only that rollout moves the app. The push of r-000003 has not disturbed the waves of pos.
//
// The span of an app is the run of releases that have what its current rollout brings. For pos that is r-000002 to
// r-000003, since both have p2. A site has the change if its release of the app lies in the span.
//
// Content is approved once its rollout has passed all waves. So m2 is approved and p2 is not. When r-000002-pos took
// pos over, it recorded a Baseline: pos was approved in r-000001. An undo returns there.
//
// An Assignment is one release name, with an override for each app that comes from another release. The newest started
// main rollout, r-000003, sets the name (Rollout.namesRelease). A site gets the name without getting p2 early:
//
//	a site in the first wave of pos  {Release: r-000003}                             m2, p2
//	any other site, or a new one     {Release: r-000003, Overrides: pos: r-000001}   m2, p1
//
// The floor is the oldest release since which every change is sure to have a stored rollout, here r-000001. Rollouts
// expire after KeepReleases releases, and the floor rises with them. Below it, the ledger does not know whether an app
// differs between two releases.
//
// # Words
//
// A rollout is stopped if it is halted (by the hub), held or undone (by a user). It is active while steering it has an
// effect, which lasts after it is done. A queued rollout waits for the current one of its apps. A queued site is
// assigned the release and waits for its turn to activate it. An owner is the platform or a team.
//
// # Where to read
//
//   - ledger.go, current.go, approved.go, undo.go: what follows from the rollouts alone.
//   - observe.go, health.go, sites.go: Ledger.Observe summarises each site, and Sites.Decide returns the next Step.
//   - assignment.go: Advance, Reassign and Revert, the only ways in which an assignment changes.
//   - terms.go, staging.go, jumps.go: when a site may activate what it is assigned.
//   - outdated.go: the little that a site before wire.OldestRelease is assigned.
//   - legacy.go: the records of hubs before 0.5. Skip it on a first reading.
package assignment
