// Package api holds the kinds of the hub's API as Go types: what people write into a fleet repository, what the hub makes of it, and Site.
//
// Source, App, Release, Rollout, Cohort, Window and Receiver are custom resources: their schema, with the rules that the API server checks and the
// columns that kubectl prints, is generated from these types into manifests/hub (go generate). Site is served by package fleet/hub/sites
// from SQL rows; it looks the same to a client. What travels between hub and site is in fleet/api/wire.
//
// All kinds are cluster-wide: a fleet is one thing, and its names are the names that people use.
//
// +groupName=fleet.atoll.dev
// +versionName=v1alpha1
// +kubebuilder:object:generate=true
package api

// Like every tool, the generator is pinned; it is no part of this module because nothing links it.
//
//go:generate go run sigs.k8s.io/controller-tools/cmd/controller-gen@v0.21.0 object paths=. output:object:dir=.
//go:generate go run sigs.k8s.io/controller-tools/cmd/controller-gen@v0.21.0 crd:crdVersions=v1,maxDescLen=400 paths=. output:crd:artifacts:config=../../manifests/hub
//go:generate rm ../../manifests/hub/_.yaml
