package hubkeys

import (
	"maps"
	"path/filepath"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// planIn returns the plan among the files that replicas share, or nil.
func planIn(files map[string][]byte) (*Plan, error) {
	if files[PlanFile] == nil {
		return nil, nil
	}
	return decode("the replicas' "+PlanFile, files[PlanFile])
}

// share puts the plan among the shared files. It replaces the key files too, or the database would keep the old keys,
// and an older binary would serve with them.
func (p *Plan) share(files map[string][]byte) (err error) {
	maps.Copy(files, p.files())
	maps.DeleteFunc(files, func(_ string, data []byte) bool { return len(data) == 0 })
	files[PlanFile], err = format.MarshalIndent(p)
	return err
}

// Reconcile gives a starting replica and the shared files the newer of their two plans. The replica's is newer after
// the database was restored; changed then reports that shared must be stored. install is first called with the shared
// files that do not follow from a plan, and must refuse the data directory of another hub.
func Reconcile(dir string, shared map[string][]byte, install func(files map[string][]byte) error) (changed bool, err error) {
	theirs, err := planIn(shared)
	if err != nil {
		return false, err
	}
	own, err := Load(dir)
	if err != nil {
		return false, err
	}
	if own == nil && theirs == nil {
		return false, install(shared)
	}
	newest := theirs
	if theirs == nil || (own != nil && own.Changed.After(theirs.Changed)) {
		newest = own
	}
	rest := maps.Clone(shared)
	for name := range newest.files() {
		delete(rest, name)
	}
	delete(rest, PlanFile)
	switch err := install(rest); {
	case err != nil || own.Step() == theirs.Step():
		return false, err
	case newest == own:
		return true, own.share(shared)
	}
	return false, theirs.save(dir)
}

// ReplicaCAFile returns the file with the CAs by which replicas verify each other.
func (p *Plan) ReplicaCAFile(dir string) string {
	if p.phase() == hubapi.RekeySwitched {
		return filepath.Join(dir, replicaCAFile)
	}
	return pki.PathsIn(dir).ServerCA.Cert
}
