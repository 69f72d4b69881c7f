package deploy_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	ktesting "k8s.io/client-go/testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/kube/deploy"
)

const (
	journal = "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: journal}}\n---\n"
	shop    = journal + `{apiVersion: v1, kind: Namespace, metadata: {name: shop, namespace: ignored}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: prices}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: password}}
---
{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db},
  spec: {template: {spec: {containers: [{name: db, envFrom: [{configMapRef: {name: password}}]}]}}}}
`
)

// site is a worker on an api.
type site struct {
	*bench
	api *api
}

func newSite(t *testing.T, file, text string) site {
	s := site{newBench(t), newAPI(t)}
	s.api.defineTills()
	s.worker.Use(s.api.cluster)
	s.write(file, text)
	s.run(5 * time.Second)
	s.expectState(file, deploy.Applied, "")
	return s
}

// want checks all deletions so far, and the notes of the status.
func (s site) want(deleted, kept string) {
	s.t.Helper()
	var names []string
	for _, action := range s.api.client.Actions() {
		if d, ok := action.(ktesting.DeleteAction); ok && action.GetVerb() == "delete" {
			names = append(names, d.GetName())
		}
	}
	if slices.Sort(names); strings.Join(names, " ") != deleted {
		s.t.Errorf("deleted %q, want %q", names, deleted)
	}
	if notes := s.worker.M.Kept(); !strings.Contains(fmt.Sprint(notes), kept) || (kept == "") != (len(notes) == 0) {
		s.t.Errorf("the status notes %v, want %q", notes, kept)
	}
}

func (s site) refuse(verb, resource string) {
	s.api.client.PrependReactor(verb, resource, func(ktesting.Action) (bool, runtime.Object, error) {
		return true, nil, errors.New("refused")
	})
}

func TestARemovedFileLeavesItsData(t *testing.T) {
	const kept = "apps/shop.yaml no longer has them: ConfigMap/default/password, Namespace/shop, PersistentVolumeClaim/default/journal"
	s := newSite(t, "apps/shop.yaml", shop)
	s.remove("apps/shop.yaml")
	s.run(5 * time.Second)
	s.want("prices", kept)

	s.restart("disk-1")
	s.worker.Use(s.api.cluster)
	s.run(11 * time.Minute)
	s.want("prices", kept)

	s.refuse("create", claims.Resource) // as a full quota does
	s.write("back.yaml", shop)
	s.run(5 * time.Second)
	s.expectState("back.yaml", deploy.Applied, "")
	s.want("prices", "")
}

func TestAClaimThatLeavesItsFileStaysUntilItIsDeleted(t *testing.T) {
	for name, text := range map[string]string{"removed": cm("a"), "mistyped": strings.Replace(journal, "v1", "v2", 1) + cm("a")} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, "a.yaml", journal+cm("a"))
			s.write("a.yaml", text)
			s.run(5 * time.Second)
			s.want("", "PersistentVolumeClaim/default/journal")
			checktest.NoError(t, s.api.client.Tracker().Delete(claims, "default", "journal"))
			s.run(time.Minute)
			s.want("", "")
		})
	}
}

func TestAKeptWorkloadKeepsWhatLeavesLater(t *testing.T) {
	s := newSite(t, "a.yaml", shop)
	s.write("a.yaml", two("password", "prices"))
	s.run(5 * time.Second)
	s.remove("a.yaml")
	s.run(5 * time.Second)
	s.want("prices", "ConfigMap/default/password")
}

func TestARenameDeletesNothing(t *testing.T) {
	s := newSite(t, "a.yaml", shop)
	s.refuse("create", "*") // as for a Service with a node port
	s.remove("a.yaml")
	s.write("sub/b.yaml", shop)
	s.run(10 * time.Second)
	s.expectState("sub/b.yaml", deploy.Applied, "")
	s.want("", "")
}

func TestAnOperatorsObjectStaysWithItsClaims(t *testing.T) {
	const till = "{apiVersion: shop.example/v1, kind: Till, metadata: {name: %s}}\n---\n"
	s := newSite(t, "a.yaml", fmt.Sprintf(till+till, "full", "empty"))
	checktest.NoError(t, s.api.metadata.Tracker().Create(claims, &metav1.PartialObjectMetadata{ObjectMeta: metav1.ObjectMeta{
		Namespace: "default", Name: "sales", OwnerReferences: []metav1.OwnerReference{{APIVersion: "shop.example/v1", Kind: "Till", Name: "full"}},
	}}, "default"))
	s.remove("a.yaml")
	s.run(5 * time.Second)
	s.want("empty", "Till/default/full")
}

func TestAFailedGuardDeletesNothing(t *testing.T) {
	s := newSite(t, "a.yaml", shop)
	s.refuse("patch", claims.Resource)
	s.remove("a.yaml")
	s.run(5 * time.Second)
	s.expectState("a.yaml", deploy.Failed, "refused")
	if s.api.get(claims, "default", "journal") == nil || s.api.get(cms, "default", "password") == nil {
		t.Error("the claim or the database's password is gone")
	}
}
