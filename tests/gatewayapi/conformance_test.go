package gatewayapi_test

import (
	"os"
	"testing"
	"time"

	"sigs.k8s.io/gateway-api/conformance"
	"sigs.k8s.io/gateway-api/conformance/utils/kubernetes"
	"sigs.k8s.io/gateway-api/conformance/utils/suite"
	"sigs.k8s.io/gateway-api/pkg/features"

	"k8s.io/apimachinery/pkg/types"
	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// TestConformance runs the core tests of both profiles, and the tests of every feature that the GatewayClass announces.
func TestConformance(t *testing.T) {
	if os.Getenv("ATOLL_GATEWAY_CONFORMANCE") == "" {
		t.Skip("changes the cluster of $KUBECONFIG; run scripts/conformance-gateway")
	}
	options := conformance.DefaultOptions(t)
	options.GatewayClassName = "atoll"
	options.ConformanceProfiles = []suite.ConformanceProfileName{
		suite.GatewayHTTPConformanceProfileName, suite.GatewayGRPCConformanceProfileName,
	}
	options.CleanupBaseResources = false // the backends are reused by the next run on the same lab
	options.TimeoutConfig.DefaultPollInterval = 250 * time.Millisecond

	// The suite reads the features before it waits for the class, which atoll creates after the CRDs appear.
	kubernetes.GWCMustHaveAcceptedConditionTrue(t, options.Client, options.TimeoutConfig, options.GatewayClassName)
	var class gatewayv1.GatewayClass
	if err := options.Client.Get(t.Context(), types.NamespacedName{Name: options.GatewayClassName}, &class); err != nil {
		t.Fatal(err)
	}
	for _, f := range class.Status.SupportedFeatures { // the suite would not infer them for --run-test
		options.SupportedFeatures = append(options.SupportedFeatures, features.FeatureName(f.Name))
	}
	conformance.RunConformanceWithOptions(t, options)
}
