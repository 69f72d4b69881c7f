package metrics

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/agent/message"
	"github.com/atollhq/atoll/internal/exposition"
)

const (
	maxPods       = 50
	podsAtOnce    = 8
	scrapeTimeout = 15 * time.Second // for all pods of a rule
)

// reading is one pod's part of a scrape. The texts of errors reach the hub, so they name no pod and no address.
type reading struct {
	pod      types.UID
	restarts int32            // of all its containers
	page     *exposition.Page // nil unless the pod has answered
	err      error
}

// scrape lists a rule's pods and asks those that serve.
func scrape(ctx context.Context, c *cluster.Cluster, q query) ([]reading, error) {
	ctx, cancel := context.WithTimeout(ctx, scrapeTimeout)
	defer cancel()
	selector, err := labels.Parse(q.rule.Pods)
	if err != nil {
		return nil, fmt.Errorf("its pod selector is invalid: %w", err)
	}
	var list corev1.PodList
	err = c.Client.List(ctx, &list, client.InNamespace(q.rule.Namespace), client.MatchingLabelsSelector{Selector: selector})
	if apierrors.IsForbidden(err) {
		return nil, errors.New(message.Shorten(err))
	}
	if err != nil {
		return nil, errors.New("the site's API does not list the pods")
	}
	readings := make([]reading, len(list.Items))
	var asked []int
	for i := range list.Items {
		pod := &list.Items[i]
		if readings[i] = (reading{pod: pod.UID, restarts: restartsOf(pod)}); serves(pod) {
			asked = append(asked, i)
		}
	}
	if len(asked) > maxPods {
		return nil, fmt.Errorf("%s selects more than %d pods", q.rule.Pods, maxPods)
	}
	var g errgroup.Group
	g.SetLimit(podsAtOnce)
	for _, i := range asked {
		g.Go(func() error {
			readings[i].page, readings[i].err = scrapePod(ctx, c, q, &list.Items[i])
			return nil
		})
	}
	return readings, g.Wait()
}

// serves leaves out terminating pods: after a rolling update, those are the previous release.
func serves(pod *corev1.Pod) bool {
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodReady {
			return c.Status == corev1.ConditionTrue && pod.DeletionTimestamp == nil && pod.Status.PodIP != ""
		}
	}
	return false
}

func restartsOf(pod *corev1.Pod) (n int32) {
	for _, c := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
		n += c.RestartCount
	}
	return n
}

func scrapePod(ctx context.Context, c *cluster.Cluster, q query, pod *corev1.Pod) (*exposition.Page, error) {
	port := portOf(pod, q.rule.Port)
	if port == 0 {
		return nil, fmt.Errorf("a pod has no port named %s", q.rule.Port)
	}
	address := "http://" + net.JoinHostPort(pod.Status.PodIP, strconv.Itoa(int(port))) + "/" + strings.TrimPrefix(q.rule.Path, "/")
	answer, err := exposition.Get(ctx, health.PodTransport{Cluster: c, Pod: pod, Port: port}, address)
	if err != nil {
		return nil, fmt.Errorf("a pod does not answer on port %d", port)
	}
	defer func() { _ = answer.Body.Close() }()
	if answer.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("a pod answers %s with status %d", q.rule.Path, answer.StatusCode)
	}
	return q.parse(answer)
}

// portOf resolves the number or name of a port, or returns 0.
func portOf(pod *corev1.Pod, port string) int32 {
	if n, err := strconv.ParseUint(port, 10, 16); err == nil {
		return int32(n)
	}
	for _, containers := range [][]corev1.Container{pod.Spec.Containers, pod.Spec.InitContainers} {
		for _, container := range containers {
			for _, p := range container.Ports {
				if p.Name == port {
					return p.ContainerPort
				}
			}
		}
	}
	return 0
}
