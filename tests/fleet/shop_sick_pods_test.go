package fleet_test

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/certtest"
	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab"
)

const (
	troubleImage     = "registry.atoll.test/trouble:1"
	hogNamespace     = "signage"
	webhookNamespace = "policy"
)

// troubleDeployment takes the namespace, the name, the arguments, and further keys of the pod and of the container.
const troubleDeployment = `{apiVersion: v1, kind: Namespace, metadata: {name: %[1]s}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {namespace: %[1]s, name: %[2]s}
spec:
  selector: {matchLabels: {app: %[2]s}}
  template:
    metadata: {labels: {app: %[2]s}}
    spec: {%[4]s, terminationGracePeriodSeconds: 1, containers: [{%[5]s, name: main, image: "` + troubleImage + `", args: [%[3]s]}]}
`

const webhookService = `---
{apiVersion: v1, kind: Secret, metadata: {namespace: %[1]s, name: tls}, data: {tls.crt: %[2]s, tls.key: %[3]s}}
---
{apiVersion: v1, kind: Service, metadata: {namespace: %[1]s, name: admission}, spec: {selector: {app: admission}, ports: [{port: 443, targetPort: 8443}]}}
`

// webhookConfiguration is that of a policy engine: it fails closed, sees deletions, and spares only its own namespace
// and kube-system.
const webhookConfiguration = `apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: %[1]s}
webhooks:
  - name: pods.policy.test
    admissionReviewVersions: [v1]
    sideEffects: None
    failurePolicy: Fail
    timeoutSeconds: 10
    clientConfig: {caBundle: %[2]s, service: {namespace: %[1]s, name: admission}}
    namespaceSelector: {matchExpressions: [{key: kubernetes.io/metadata.name, operator: NotIn, values: [%[1]s, kube-system]}]}
    rules: [{apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [CREATE, UPDATE, DELETE]}]
`

// troubleArchive builds tests/images/trouble.
func troubleArchive(t *testing.T) string {
	root, err := lab.Repository()
	noError(t, err)
	binary := filepath.Join(root, "out", "images", "programs", "trouble")
	noError(t, lab.BuildStatic(t.Context(), root, "./tests/images/trouble", binary))
	var archive bytes.Buffer
	noError(t, images.Pack(&archive, images.Image{Ref: troubleImage}, binary))
	path := filepath.Join(t.TempDir(), "trouble.tar")
	noError(t, os.WriteFile(path, archive.Bytes(), 0o644))
	return path
}

// kubectl runs on the patient's peer.
func (p *patient) kubectl(input string, args ...string) error {
	ctx, cancel := context.WithTimeout(p.t.Context(), time.Minute)
	defer cancel()
	_, err := p.peer.ExecInput(ctx, []byte(input), append([]string{"atoll", "kubectl"}, args...)...)
	return err
}

// remover repeats the deletion, since the site may be electing a leader.
func (p *patient) remover(args ...string) func() error {
	return func() error {
		return tryFor(2*time.Minute, func() error {
			return p.kubectl("", append([]string{"delete", "--ignore-not-found", "--wait=false"}, args...)...)
		})
	}
}

// deploy returns when the one pod of a troubleDeployment has started on a node.
func (p *patient) deploy(manifest, namespace, name string, on *lab.Node) {
	p.t.Helper()
	noError(p.t, p.kubectl(manifest, "apply", "--validate=false", "-f", "-"))
	eventually(p.t, 2*time.Minute, "the pod "+name+" on "+on.Hostname(), func() error {
		var pods corev1.PodList
		err := p.get(p.peer, "/api/v1/namespaces/"+namespace+"/pods?labelSelector=app%3D"+name, &pods)
		for _, pod := range pods.Items {
			if pod.Spec.NodeName == on.Hostname() && pod.DeletionTimestamp == nil && pod.Status.Phase == corev1.PodRunning {
				return nil
			}
		}
		return errors.Join(err, errors.New("it does not run there"))
	})
}

// startHog runs a pod without limits on the patient. The node gets one core, because all nodes share the host's.
func (p *patient) startHog(kind string) {
	p.limitCPU(1)
	args := fmt.Sprintf("%s, '%d'", kind, time.Now().Add(15*time.Minute).Unix())
	if kind == "connections" {
		args += fmt.Sprintf(", '%s:80'", p.vip)
	}
	manifest := fmt.Sprintf(troubleDeployment, hogNamespace, "signage", args,
		"nodeSelector: {kubernetes.io/hostname: "+p.node.Hostname()+"}, volumes: [{name: scratch, emptyDir: {}}]",
		"volumeMounts: [{name: scratch, mountPath: /scratch}]")
	p.cures = append(p.cures, p.remover("-n", hogNamespace, "deployment/signage"))
	p.deploy(manifest, hogNamespace, "signage", p.node)
}

// awaitLastGigabyte makes the time until the patient's disk is full independent of the disk's size.
func (p *patient) awaitLastGigabyte() {
	eventually(p.t, 5*time.Minute, "a nearly full disk", func() error {
		out, err := p.node.Exec(p.t.Context(), "busybox", "stat", "-f", "-c", "%a %S", "/var")
		if err != nil {
			return err
		}
		var blocks, size int64
		if _, err := fmt.Sscan(out, &blocks, &size); err != nil || blocks*size < 1000*megabytes {
			return err
		}
		return fmt.Errorf("%d MB are free", blocks*size/megabytes)
	})
}

// addWebhook puts the only pod of a fail-closed webhook on the patient.
func (p *patient) addWebhook() {
	ca, encode := certtest.NewCA(), base64.StdEncoding.EncodeToString
	pair := certtest.Issue(ca, "admission", x509.Certificate{DNSNames: []string{"admission." + webhookNamespace + ".svc"}})
	manifest := fmt.Sprintf(troubleDeployment, webhookNamespace, "admission", "webhook",
		"volumes: [{name: tls, secret: {secretName: tls}}], "+preferNode("{key: kubernetes.io/hostname, operator: In, values: ["+p.node.Hostname()+"]}"),
		"volumeMounts: [{name: tls, mountPath: /tls}], resources: {requests: {memory: 384Mi}}, "+
			"readinessProbe: {tcpSocket: {port: 8443}, periodSeconds: 2}")
	manifest += fmt.Sprintf(webhookService, webhookNamespace, encode(pair.CertPEM), encode(pair.KeyPEM))
	p.leftovers = append(p.leftovers, p.remover("-n", webhookNamespace, "deployment/admission", "service/admission", "secret/tls"),
		p.remover("validatingwebhookconfiguration", webhookNamespace))
	p.deploy(manifest, webhookNamespace, "admission", p.node)
	configuration := fmt.Sprintf(webhookConfiguration, webhookNamespace, encode(ca.CertPEM))
	noError(p.t, p.kubectl(configuration, "apply", "--validate=false", "-f", "-"))
	time.Sleep(2 * time.Second) // until then a request may pass without the webhook
	eventually(p.t, time.Minute, "a request through the webhook", func() error {
		return p.kubectl("", "-n", "default", "run", "probe", "--image", troubleImage, "--dry-run=server")
	})
}

// crowdOthers reserves the other nodes' memory. That leaves room for the database and a till, but not for the webhook.
func (p *patient) crowdOthers() {
	p.leftovers = append(p.leftovers, p.remover("-n", hogNamespace, "deployments", "--all"))
	for _, n := range p.others(p.node) {
		var node corev1.Node
		noError(p.t, p.get(p.peer, "/api/v1/nodes/"+n.Hostname(), &node))
		name := "board-" + n.Hostname()
		manifest := fmt.Sprintf(troubleDeployment, hogNamespace, name, "idle", "nodeSelector: {kubernetes.io/hostname: "+n.Hostname()+"}",
			fmt.Sprintf("resources: {requests: {memory: %dMi}}", node.Status.Allocatable.Memory().Value()>>20-300))
		p.deploy(manifest, hogNamespace, name, n)
	}
}

// preferNode returns a pod's key "affinity", with further keys inside it.
func preferNode(expression string, more ...string) string {
	preference := "nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, preference: {matchExpressions: [" + expression + "]}}]}"
	return "affinity: {" + strings.Join(append(more, preference), ", ") + "}"
}
