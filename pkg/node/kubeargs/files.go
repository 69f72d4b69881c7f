package kubeargs

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/node/layout"
)

// auditPolicy records who changed what and who entered pods (a "get" for current clients). Other reads, heartbeats and
// the content of Secrets are left out, because every line wears the node's flash. Package auditfilter adds to the rules.
const auditPolicy = `# Written by atoll at each start; another one is named with --audit-policy-file.
# With this file, atoll also records refused requests and people's reads of Secrets, which no rule can select.
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
  - level: Metadata
    resources:
      - {group: "", resources: [pods/exec, pods/attach, pods/portforward, pods/proxy, services/proxy, nodes/proxy]}
  - level: None
    verbs: [get, list, watch]
  - level: None
    resources:
      - {group: coordination.k8s.io, resources: [leases]}
      - {group: "", resources: [events]}
      - {group: events.k8s.io, resources: [events]}
      - {group: authentication.k8s.io, resources: [tokenreviews, selfsubjectreviews]}
      - {group: authorization.k8s.io, resources: [subjectaccessreviews, localsubjectaccessreviews, selfsubjectaccessreviews, selfsubjectrulesreviews]}
  - level: None
    userGroups: ["system:nodes"]
    resources:
      - {group: "", resources: [nodes/status, pods/status, serviceaccounts/token]}
  - level: None
    users: ["system:kube-controller-manager", "system:kube-scheduler", "system:apiserver"]
    resources:
      - {group: "", resources: [endpoints, pods/binding, serviceaccounts/token]}
      - {group: discovery.k8s.io, resources: [endpointslices]}
  - level: Metadata
`

// admissionConfig sets the Pod Security level of namespaces that have no label of their own.
func admissionConfig(level string) string {
	return fmt.Sprintf(`# Written by atoll at each start; the level is set with --pod-security.
apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
  - name: PodSecurity
    configuration:
      apiVersion: pod-security.admission.config.k8s.io/v1
      kind: PodSecurityConfiguration
      defaults:
        enforce: %[1]q
        enforce-version: latest
        audit: %[1]q
        audit-version: latest
        warn: %[1]q
        warn-version: latest
      exemptions:
        namespaces: [kube-system]
`, level)
}

// WriteServerFiles writes the audit policy and the admission configuration, which the API server reads at startup.
func WriteServerFiles(cfg config.Config, p layout.Paths) error {
	for _, dir := range []string{filepath.Dir(p.AuditPolicy), filepath.Dir(p.AuditLog), p.Manifests} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return fmt.Errorf("make directory: %w", err)
		}
	}
	if _, err := atomicfile.WriteIfChanged(p.AuditPolicy, []byte(auditPolicy), 0o600); err != nil {
		return err
	}
	_, err := atomicfile.WriteIfChanged(p.Admission, []byte(admissionConfig(cfg.PodSecurity)), 0o600)
	return err
}
