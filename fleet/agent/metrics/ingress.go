package metrics

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/message"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/traffic"
	"github.com/atollhq/atoll/internal/exposition"
)

const (
	// quietScrapes without a stopping pod precede the first that counts. One is too few: the nodes' counts lag a little.
	quietScrapes = 2
	// stopMargin is how long after its grace period a pod may still hold requests. Later it is stuck, as on a dead node.
	stopMargin = 10 * time.Second
)

// scrapeIngress reads the nodes' counts for the rule's Ingress or route. It returns none while replaced pods stop,
// because the requests that fail with them are not this release's fault.
func (r *rule) scrapeIngress(ctx context.Context, c *cluster.Cluster, read traffic.Reader) ([]reading, error) {
	ctx, cancel := context.WithTimeout(ctx, scrapeTimeout)
	defer cancel()
	spec := r.query.rule
	if read == nil {
		return nil, errors.New("the cluster does not have atoll's ingress")
	}
	if err := findRoute(ctx, c, spec); err != nil {
		return nil, err
	}
	if r.quiet < quietScrapes {
		var pods corev1.PodList
		if err := c.Client.List(ctx, &pods, client.InNamespace(spec.Namespace)); err != nil {
			return nil, errors.New("the site's API does not list the pods")
		}
		if r.quiet++; slices.ContainsFunc(pods.Items, stopping) {
			r.quiet = 0
		}
		if r.quiet < quietScrapes {
			return nil, nil
		}
	}
	return readingsOf(read(ctx, traffic.Object{Namespace: spec.Namespace, Name: spec.Ingress}), spec.Path), nil
}

func stopping(pod corev1.Pod) bool {
	return pod.DeletionTimestamp != nil && time.Since(pod.DeletionTimestamp.Time) < stopMargin
}

// findRoute reads the object with the app's rights, so a team gets the figures only of what it may read.
func findRoute(ctx context.Context, c *cluster.Cluster, spec *wire.MetricRule) error {
	for _, kind := range []schema.GroupVersionKind{
		{Group: "networking.k8s.io", Version: "v1", Kind: "Ingress"},
		{Group: "gateway.networking.k8s.io", Version: "v1", Kind: "HTTPRoute"},
		{Group: "gateway.networking.k8s.io", Version: "v1", Kind: "GRPCRoute"},
	} {
		switch found, err := c.Get(ctx, kind, spec.Namespace, spec.Ingress); {
		case apierrors.IsForbidden(err):
			return errors.New(message.Shorten(err))
		case err != nil:
			return fmt.Errorf("the site's API does not return the %s", kind.Kind)
		case found != nil:
			return nil
		}
	}
	return fmt.Errorf("namespace %s has no Ingress or route %s", spec.Namespace, spec.Ingress)
}

// readingsOf lets each node stand in for a pod. An empty path selects all.
func readingsOf(nodes []traffic.Reading, path string) (readings []reading) {
	for _, node := range nodes {
		if node.Err != nil {
			readings = append(readings, reading{pod: types.UID(node.Node), err: errors.New("a node does not give its ingress's figures")})
			continue
		}
		page := &exposition.Page{}
		for _, counts := range node.Counts {
			if path != "" && strings.TrimRight(counts.Route.Path, "/") != strings.TrimRight(path, "/") { // a prefix loses its last slash
				continue
			}
			for _, s := range counts.Samples() {
				// Counts that begin again, as after a reboot, are new series. So none ever falls, and no request is missed.
				metric := model.Metric{model.MetricNameLabel: model.LabelValue(s.Name), "since": model.LabelValue(counts.Since.String())}
				for label := range slices.Chunk(s.Labels, 2) {
					metric[model.LabelName(label[0])] = model.LabelValue(label[1])
				}
				page.Samples = append(page.Samples, &model.Sample{Metric: metric, Value: model.SampleValue(s.Value)})
			}
		}
		readings = append(readings, reading{pod: types.UID(node.Node), page: page})
	}
	return readings
}
