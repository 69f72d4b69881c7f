package agent_test

import (
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/agent/agenttest"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// definition is the CRD of Scale in a group of the test's own.
func (s *shop) definition(versions ...string) wire.Manifest {
	return s.manifest(`{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: scales.NS.example},
  spec: {group: NS.example, scope: Namespaced, names: {kind: Scale, plural: scales}, versions: [%s]}}`, strings.Join(versions, ", "))
}

func scaleVersion(name, storage, moreFields string) string {
	return "{name: " + name + ", served: true, storage: " + storage + ", schema: {openAPIV3Schema: {type: object, properties: " +
		"{spec: {type: object, properties: {" + moreFields + " size: {type: integer}}}}}}}"
}

func (s *shop) judgedWith(ok string, objects ...wire.Manifest) wire.Bundle {
	b := judged(s.name, ok)
	b.Objects, b.Progress.Deadline = append(b.Objects, objects...), 3*time.Second
	return b
}

func TestRollbackKeepsAStoredVersion(t *testing.T) {
	s := openShop(t, 1)
	first := s.definition(scaleVersion("v1", "true", ""))
	good := s.judgedWith("yes", first)
	s.applied(s.release(good))
	d := s.release(s.judgedWith("no", s.definition(scaleVersion("v1", "false", ""), scaleVersion("v2", "true", ""))))
	s.reports(d, wire.StateRolledBack, "keeps v2, which status.storedVersions lists")
	versions := s.field(first, "spec", "versions")
	if s.till() != "yes" || strings.Index(versions, "storage:true") > strings.Index(versions, "name:v2") {
		t.Errorf("the till says %q, and the versions are %s", s.till(), versions)
	}
	s.restart(0, 0)
	s.reports(s.release(good), wire.StateHealthy, "keeps v2")
}

func TestRollbackGoesPastAnObjectThatCannotGoBack(t *testing.T) {
	s := openShop(t, 1)
	prices := func(keys string) wire.Manifest {
		return s.manifest(`{apiVersion: v1, kind: ConfigMap, metadata: {name: prices, namespace: NS}, %s}`, keys)
	}
	s.applied(s.release(s.judgedWith("yes", prices("data: {tea: cheap}"))))
	d := s.release(s.judgedWith("no", prices("immutable: true, data: {tea: dear}")))
	s.reports(d, wire.StateRolledBack, "/prices is not restored: ")
	if s.till() != "yes" {
		t.Errorf("the till says %q", s.till())
	}
}

func TestAnObjectChangesItsAPIVersion(t *testing.T) {
	s := openShop(t, 1)
	crd := s.definition(scaleVersion("v1alpha1", "false", ""), scaleVersion("v1", "true", "mode: {type: string, default: plain},"))
	scale := func(version string, size int) wire.Manifest {
		return s.manifest(`{apiVersion: NS.example/%s, kind: Scale, metadata: {name: deli, namespace: NS}, spec: {size: %d}}`, version, size)
	}
	s.applied(s.release(s.judgedWith("yes", crd, scale("v1alpha1", 1))))
	uid := s.live(scale("v1", 0)).GetUID()
	s.reports(s.release(s.judgedWith("no", crd, scale("v1", 2))), wire.StateRolledBack, "rule till")
	s.applied(s.release(s.judgedWith("yes, at last", crd, scale("v1", 3))))
	untouched(t, s.live(scale("v1", 0)), uid)
	if size := s.field(scale("v1", 0), "spec", "size"); size != "3" {
		t.Errorf("the size is %s", size)
	}
}

func TestOldPodsKeepTheirConfigurationUntilTheReleaseIsHealthy(t *testing.T) {
	s := openShop(t, 1)
	config := func(name string) wire.Manifest { return agenttest.ConfigMap(s.name, name, nil) }
	release := func(version string, more ...wire.Manifest) wire.Desired {
		b := s.runs(version, time.Minute)
		b.Objects, b.Guards.MaxDeletePercent = append(b.Objects, more...), 100
		return s.release(b)
	}
	first := release("1", config("settings-1"), config("unread"))
	s.pods("till:1", 1)
	s.applied(first)
	s.serviceAccount()
	s.create(s.manifest(`{apiVersion: v1, kind: Pod, metadata: {name: old, namespace: NS},
  spec: {containers: [{name: main, image: x, envFrom: [{configMapRef: {name: settings-1}}]}]}}`))

	second := release("2", config("settings-2"))
	s.pods("till:2", 0)
	s.exists(false, config("unread"))
	s.restart(0, 0)
	s.reports(second, wire.StateProgressing, "Deployment")
	s.exists(true, config("settings-1"))
	s.pods("till:2", 1)
	s.applied(second)
	s.exists(false, config("settings-1"))
}

func TestARenamedDeploymentServesUntilItsSuccessorIsReady(t *testing.T) {
	s := openShop(t, 1)
	door := s.manifest(`{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: door, namespace: NS}}`)
	service := func(name, app string) wire.Manifest {
		return s.manifest(`{apiVersion: v1, kind: Service, metadata: {name: %s, namespace: NS}, spec: {selector: {app: %s}, ports: [{port: 80}]}}`, name, app)
	}
	deployment := func(name string) wire.Manifest {
		return annotated(s.workload("Deployment", name, "", ""), "fleet.atoll.dev/health", "on")
	}
	release := func(name string) wire.Desired {
		ingress := s.manifest(`{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: door, namespace: NS, annotations: {fleet.atoll.dev/health: "off"}},
  spec: {defaultBackend: {service: {name: %s, port: {number: 80}}}}}`, name)
		b := s.app(deployment(name), service(name, name), service("sales", name), ingress)
		b.Progress = wire.Progress{Deadline: time.Minute}
		return s.release(b)
	}
	becomesReady := func(name string) {
		s.exists(true, deployment(name))
		s.patch(deployment(name), "test", `{status: {observedGeneration: 1, replicas: 1, updatedReplicas: 1, readyReplicas: 1, availableReplicas: 1,
  conditions: [{type: Available, status: "True"}, {type: Progressing, status: "True", reason: NewReplicaSetAvailable}]}}`, "status")
	}
	leadsTo := func() string {
		return s.field(service("sales", "x"), "spec", "selector", "app") + " " + s.field(door, "spec", "defaultBackend", "service", "name")
	}
	first := release("old")
	becomesReady("old")
	s.applied(first)

	second := release("new")
	s.reports(second, wire.StateProgressing, "Deployment")
	s.restart(0, 0)
	s.reports(second, wire.StateProgressing, "Deployment")
	if leadsTo() != "old old" || s.live(service("old", "x")) == nil {
		t.Errorf("the Service and the Ingress lead to %q, or the old Service is gone", leadsTo())
	}
	becomesReady("new")
	s.applied(second)
	if leadsTo() != "new new" {
		t.Errorf("the Service and the Ingress lead to %q", leadsTo())
	}
	s.exists(false, deployment("old"))
	s.exists(false, service("old", "x"))
}

func TestSparedObjectsDoNotCountTwice(t *testing.T) {
	s := openShop(t, 1)
	config := func(version string) wire.Manifest { return agenttest.ConfigMap(s.name, "settings-"+version, nil) }
	var last wire.Desired
	for _, version := range []string{"1", "2", "3", "4", "5"} {
		b := s.runs(version, time.Minute)
		b.Objects = append(b.Objects, config(version))
		last = s.release(b)
		if version == "1" {
			s.pods("till:1", 1)
			s.applied(last)
			s.serviceAccount()
		} else {
			s.pods("till:"+version, 0)
			s.reports(last, wire.StateProgressing, "Deployment")
		}
		s.create(s.manifest(`{apiVersion: v1, kind: Pod, metadata: {name: till-%s, namespace: NS},
  spec: {containers: [{name: main, image: x, envFrom: [{configMapRef: {name: settings-%[1]s}}]}]}}`, version))
	}
	s.exists(true, config("1"))
	s.pods("till:5", 1)
	s.reports(last, wire.StateHealthy, "")
	s.exists(false, config("1"))
	s.exists(false, config("4"))
}
