package dryrun

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions"
	installdefinitions "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/install"
	"k8s.io/apiextensions-apiserver/pkg/registry/customresourcedefinition"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/registry/rest"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/kube-aggregator/pkg/apis/apiregistration"
	installservices "k8s.io/kube-aggregator/pkg/apis/apiregistration/install"
	"k8s.io/kube-aggregator/pkg/registry/apiservice"
	"k8s.io/kubernetes/pkg/apis/admissionregistration"
	"k8s.io/kubernetes/pkg/apis/apps"
	"k8s.io/kubernetes/pkg/apis/autoscaling"
	"k8s.io/kubernetes/pkg/apis/batch"
	"k8s.io/kubernetes/pkg/apis/certificates"
	"k8s.io/kubernetes/pkg/apis/coordination"
	"k8s.io/kubernetes/pkg/apis/core"
	"k8s.io/kubernetes/pkg/apis/discovery"
	"k8s.io/kubernetes/pkg/apis/flowcontrol"
	"k8s.io/kubernetes/pkg/apis/networking"
	"k8s.io/kubernetes/pkg/apis/node"
	"k8s.io/kubernetes/pkg/apis/policy"
	"k8s.io/kubernetes/pkg/apis/rbac"
	"k8s.io/kubernetes/pkg/apis/resource"
	"k8s.io/kubernetes/pkg/apis/scheduling"
	"k8s.io/kubernetes/pkg/apis/storage"
	"k8s.io/kubernetes/pkg/apis/storagemigration"
	"k8s.io/kubernetes/pkg/registry/admissionregistration/mutatingadmissionpolicy"
	"k8s.io/kubernetes/pkg/registry/admissionregistration/mutatingadmissionpolicybinding"
	"k8s.io/kubernetes/pkg/registry/admissionregistration/mutatingwebhookconfiguration"
	"k8s.io/kubernetes/pkg/registry/admissionregistration/resolver"
	"k8s.io/kubernetes/pkg/registry/admissionregistration/validatingadmissionpolicy"
	"k8s.io/kubernetes/pkg/registry/admissionregistration/validatingadmissionpolicybinding"
	"k8s.io/kubernetes/pkg/registry/admissionregistration/validatingwebhookconfiguration"
	"k8s.io/kubernetes/pkg/registry/apps/controllerrevision"
	"k8s.io/kubernetes/pkg/registry/apps/daemonset"
	"k8s.io/kubernetes/pkg/registry/apps/deployment"
	"k8s.io/kubernetes/pkg/registry/apps/replicaset"
	"k8s.io/kubernetes/pkg/registry/apps/statefulset"
	"k8s.io/kubernetes/pkg/registry/autoscaling/horizontalpodautoscaler"
	"k8s.io/kubernetes/pkg/registry/batch/cronjob"
	"k8s.io/kubernetes/pkg/registry/batch/job"
	signingrequest "k8s.io/kubernetes/pkg/registry/certificates/certificates"
	"k8s.io/kubernetes/pkg/registry/certificates/clustertrustbundle"
	"k8s.io/kubernetes/pkg/registry/certificates/podcertificaterequest"
	"k8s.io/kubernetes/pkg/registry/coordination/lease"
	"k8s.io/kubernetes/pkg/registry/core/configmap"
	"k8s.io/kubernetes/pkg/registry/core/endpoint"
	"k8s.io/kubernetes/pkg/registry/core/event"
	"k8s.io/kubernetes/pkg/registry/core/limitrange"
	"k8s.io/kubernetes/pkg/registry/core/namespace"
	corenode "k8s.io/kubernetes/pkg/registry/core/node"
	"k8s.io/kubernetes/pkg/registry/core/persistentvolume"
	"k8s.io/kubernetes/pkg/registry/core/persistentvolumeclaim"
	"k8s.io/kubernetes/pkg/registry/core/pod"
	"k8s.io/kubernetes/pkg/registry/core/podtemplate"
	"k8s.io/kubernetes/pkg/registry/core/replicationcontroller"
	"k8s.io/kubernetes/pkg/registry/core/resourcequota"
	"k8s.io/kubernetes/pkg/registry/core/secret"
	"k8s.io/kubernetes/pkg/registry/core/service"
	"k8s.io/kubernetes/pkg/registry/core/serviceaccount"
	"k8s.io/kubernetes/pkg/registry/discovery/endpointslice"
	"k8s.io/kubernetes/pkg/registry/flowcontrol/flowschema"
	"k8s.io/kubernetes/pkg/registry/flowcontrol/prioritylevelconfiguration"
	"k8s.io/kubernetes/pkg/registry/networking/ingress"
	"k8s.io/kubernetes/pkg/registry/networking/ingressclass"
	"k8s.io/kubernetes/pkg/registry/networking/ipaddress"
	"k8s.io/kubernetes/pkg/registry/networking/networkpolicy"
	"k8s.io/kubernetes/pkg/registry/networking/servicecidr"
	"k8s.io/kubernetes/pkg/registry/node/runtimeclass"
	"k8s.io/kubernetes/pkg/registry/policy/poddisruptionbudget"
	"k8s.io/kubernetes/pkg/registry/rbac/clusterrole"
	"k8s.io/kubernetes/pkg/registry/rbac/clusterrolebinding"
	"k8s.io/kubernetes/pkg/registry/rbac/role"
	"k8s.io/kubernetes/pkg/registry/rbac/rolebinding"
	"k8s.io/kubernetes/pkg/registry/resource/deviceclass"
	"k8s.io/kubernetes/pkg/registry/resource/devicetaintrule"
	"k8s.io/kubernetes/pkg/registry/resource/resourceclaim"
	"k8s.io/kubernetes/pkg/registry/resource/resourceclaimtemplate"
	"k8s.io/kubernetes/pkg/registry/resource/resourceslice"
	"k8s.io/kubernetes/pkg/registry/scheduling/priorityclass"
	"k8s.io/kubernetes/pkg/registry/storage/csidriver"
	"k8s.io/kubernetes/pkg/registry/storage/csinode"
	"k8s.io/kubernetes/pkg/registry/storage/csistoragecapacity"
	"k8s.io/kubernetes/pkg/registry/storage/storageclass"
	"k8s.io/kubernetes/pkg/registry/storage/volumeattachment"
	"k8s.io/kubernetes/pkg/registry/storage/volumeattributesclass"
	migration "k8s.io/kubernetes/pkg/registry/storagemigration/storagemigration"

	// The versions of the groups, which put themselves into legacyscheme.
	_ "k8s.io/kubernetes/pkg/apis/admissionregistration/install"
	_ "k8s.io/kubernetes/pkg/apis/apps/install"
	_ "k8s.io/kubernetes/pkg/apis/autoscaling/install"
	_ "k8s.io/kubernetes/pkg/apis/batch/install"
	_ "k8s.io/kubernetes/pkg/apis/certificates/install"
	_ "k8s.io/kubernetes/pkg/apis/coordination/install"
	_ "k8s.io/kubernetes/pkg/apis/core/install"
	_ "k8s.io/kubernetes/pkg/apis/discovery/install"
	_ "k8s.io/kubernetes/pkg/apis/events/install"
	_ "k8s.io/kubernetes/pkg/apis/flowcontrol/install"
	_ "k8s.io/kubernetes/pkg/apis/networking/install"
	_ "k8s.io/kubernetes/pkg/apis/node/install"
	_ "k8s.io/kubernetes/pkg/apis/policy/install"
	_ "k8s.io/kubernetes/pkg/apis/rbac/install"
	_ "k8s.io/kubernetes/pkg/apis/resource/install"
	_ "k8s.io/kubernetes/pkg/apis/scheduling/install"
	_ "k8s.io/kubernetes/pkg/apis/storage/install"
	_ "k8s.io/kubernetes/pkg/apis/storagemigration/install"
)

// definitionScheme has the kinds that extend an API server, which are no part of legacyscheme.
func definitionScheme() *runtime.Scheme {
	s := runtime.NewScheme()
	installdefinitions.Install(s)
	installservices.Install(s)
	return s
}

// builtin are all kinds that people can keep in an API server. TestEveryKind says which are missing here.
func builtin(definitions *runtime.Scheme) map[schema.GroupKind]rest.RESTCreateStrategy {
	anyResource := resolver.ResourceResolverFunc(func(kind schema.GroupVersionKind) (schema.GroupVersionResource, error) {
		return kind.GroupVersion().WithResource("*"), nil
	})
	return map[schema.GroupKind]rest.RESTCreateStrategy{
		apiextensions.Kind("CustomResourceDefinition"): customresourcedefinition.NewStrategy(definitions),
		apiregistration.Kind("APIService"):             apiservice.NewStrategy(definitions),

		admissionregistration.Kind("MutatingAdmissionPolicy"):          mutatingadmissionpolicy.NewStrategy(nil, anyResource),
		admissionregistration.Kind("MutatingAdmissionPolicyBinding"):   mutatingadmissionpolicybinding.NewStrategy(nil, nil, anyResource),
		admissionregistration.Kind("MutatingWebhookConfiguration"):     mutatingwebhookconfiguration.Strategy,
		admissionregistration.Kind("ValidatingAdmissionPolicy"):        validatingadmissionpolicy.NewStrategy(nil, anyResource),
		admissionregistration.Kind("ValidatingAdmissionPolicyBinding"): validatingadmissionpolicybinding.NewStrategy(nil, nil, anyResource),
		admissionregistration.Kind("ValidatingWebhookConfiguration"):   validatingwebhookconfiguration.Strategy,

		apps.Kind("ControllerRevision"): controllerrevision.Strategy,
		apps.Kind("DaemonSet"):          daemonset.Strategy,
		apps.Kind("Deployment"):         deployment.Strategy,
		apps.Kind("ReplicaSet"):         replicaset.Strategy,
		apps.Kind("StatefulSet"):        statefulset.Strategy,

		autoscaling.Kind("HorizontalPodAutoscaler"):    horizontalpodautoscaler.Strategy,
		batch.Kind("CronJob"):                          cronjob.Strategy,
		batch.Kind("Job"):                              job.Strategy,
		certificates.Kind("CertificateSigningRequest"): signingrequest.Strategy,
		certificates.Kind("ClusterTrustBundle"):        clustertrustbundle.Strategy,
		certificates.Kind("PodCertificateRequest"):     podcertificaterequest.NewStrategy(),
		coordination.Kind("Lease"):                     lease.Strategy,
		discovery.Kind("EndpointSlice"):                endpointslice.Strategy,

		core.Kind("ConfigMap"):                         configmap.Strategy,
		core.Kind("Endpoints"):                         endpoint.Strategy,
		core.Kind("Event"):                             event.Strategy,
		{Group: "events.k8s.io", Kind: "Event"}:        event.Strategy,
		core.Kind("LimitRange"):                        limitrange.Strategy,
		core.Kind("Namespace"):                         namespace.Strategy,
		core.Kind("Node"):                              corenode.Strategy,
		core.Kind("PersistentVolume"):                  persistentvolume.Strategy,
		core.Kind("PersistentVolumeClaim"):             persistentvolumeclaim.Strategy,
		core.Kind("Pod"):                               pod.Strategy,
		core.Kind("PodTemplate"):                       podtemplate.Strategy,
		core.Kind("ReplicationController"):             replicationcontroller.Strategy,
		core.Kind("ResourceQuota"):                     resourcequota.Strategy,
		core.Kind("Secret"):                            secret.Strategy,
		core.Kind("Service"):                           service.Strategy,
		core.Kind("ServiceAccount"):                    serviceaccount.Strategy,
		flowcontrol.Kind("FlowSchema"):                 flowschema.Strategy,
		flowcontrol.Kind("PriorityLevelConfiguration"): prioritylevelconfiguration.Strategy,

		networking.Kind("IPAddress"):       ipaddress.Strategy,
		networking.Kind("Ingress"):         ingress.Strategy,
		networking.Kind("IngressClass"):    ingressclass.Strategy,
		networking.Kind("NetworkPolicy"):   networkpolicy.Strategy,
		networking.Kind("ServiceCIDR"):     servicecidr.Strategy,
		node.Kind("RuntimeClass"):          runtimeclass.Strategy,
		policy.Kind("PodDisruptionBudget"): poddisruptionbudget.Strategy,

		rbac.Kind("ClusterRole"):        clusterrole.Strategy,
		rbac.Kind("ClusterRoleBinding"): clusterrolebinding.Strategy,
		rbac.Kind("Role"):               role.Strategy,
		rbac.Kind("RoleBinding"):        rolebinding.Strategy,

		resource.Kind("DeviceClass"):           deviceclass.Strategy,
		resource.Kind("DeviceTaintRule"):       devicetaintrule.Strategy,
		resource.Kind("ResourceClaim"):         resourceclaim.NewStrategy(anyNamespace{}, nil),
		resource.Kind("ResourceClaimTemplate"): resourceclaimtemplate.NewStrategy(anyNamespace{}),
		resource.Kind("ResourceSlice"):         resourceslice.Strategy,

		scheduling.Kind("PriorityClass"):      priorityclass.Strategy,
		storage.Kind("CSIDriver"):             csidriver.Strategy,
		storage.Kind("CSINode"):               csinode.Strategy,
		storage.Kind("CSIStorageCapacity"):    csistoragecapacity.Strategy,
		storage.Kind("StorageClass"):          storageclass.Strategy,
		storage.Kind("VolumeAttachment"):      volumeattachment.Strategy,
		storage.Kind("VolumeAttributesClass"): volumeattributesclass.Strategy,

		storagemigration.Kind("StorageVersionMigration"): migration.Strategy,
	}
}

// anyNamespace answers the one question that a strategy asks of a cluster: may claims of this namespace have access as administrators. Sites say.
type anyNamespace struct {
	corev1client.NamespaceInterface
}

func (anyNamespace) Get(_ context.Context, name string, _ metav1.GetOptions) (*corev1.Namespace, error) {
	return &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{resource.DRAAdminNamespaceLabelKey: "true"}}}, nil
}
