package endpoints

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/network/endpoints/feed"
)

var must = checktest.NoError

var eventually = checktest.Eventually

// clientOf returns a client made as kube-proxy makes its own. No API server is behind the view.
func clientOf(t *testing.T, v *View) kubernetes.Interface {
	from, to := filepath.Join(t.TempDir(), "from"), filepath.Join(t.TempDir(), "to")
	must(t, clientcmd.WriteToFile(clientcmdapi.Config{
		Clusters:  map[string]*clientcmdapi.Cluster{"x": {Server: "https://127.0.0.1:0"}},
		AuthInfos: map[string]*clientcmdapi.AuthInfo{"x": {}},
		Contexts:  map[string]*clientcmdapi.Context{"x": {Cluster: "x", AuthInfo: "x"}}, CurrentContext: "x",
	}, from))
	must(t, v.WriteKubeconfig(from, to))
	config, err := clientcmd.BuildConfigFromFlags("", to)
	must(t, err)
	config.ContentType = "application/vnd.kubernetes.protobuf"
	client, err := kubernetes.NewForConfig(config)
	must(t, err)
	return client
}

// Two views on loopback addresses share a stored state. Only n1 loses the ability to write.
func TestViewFollowsAnotherNode(t *testing.T) {
	s := site()
	s.nodes[0].Spec.PodCIDR, s.nodes[1].Spec.PodCIDR = "127.42.0.0/24", "127.42.1.0/24"
	api := fake.NewClientset(s.services[0], s.slices[0], s.pods[0], s.pods[1], s.nodes[0], s.nodes[1])
	free, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 42, 0, 1)})
	must(t, err)
	port := free.Addr().(*net.TCPAddr).AddrPort().Port()
	must(t, free.Close())
	var (
		failing, sick atomic.Bool
		asked         atomic.Int32
		wg            sync.WaitGroup
		views         []*View
	)
	t.Cleanup(wg.Wait)
	for i, node := range s.nodes {
		factory := informers.NewSharedInformerFactory(api, 0)
		v := New(Config{
			NodeName: node.Name, Factory: factory, Paused: func() []types.UID { return nil },
			Lease: func(context.Context) (*coordinationv1.Lease, error) {
				if i == 0 && failing.Load() {
					return nil, errors.New("no server")
				}
				return &coordinationv1.Lease{Spec: coordinationv1.LeaseSpec{RenewTime: new(metav1.NowMicro()), LeaseDurationSeconds: new(int32(0))}}, nil
			},
			Gateway: func(context.Context) (netip.Addr, error) { return gatewayOf(node), nil },
			LocalPods: func(context.Context) ([]*corev1.Pod, error) {
				asked.Add(1)
				pod := s.pods[i].DeepCopy()
				if i == 1 && sick.Load() {
					pod.Status.Conditions = nil
				}
				return []*corev1.Pod{pod}, nil
			},
			Sandboxes: func() (map[netip.Addr]bool, error) {
				return map[netip.Addr]bool{netip.MustParseAddr(s.pods[i].Status.PodIP): true}, nil
			},
			BalancerAddress: func(*corev1.Service, *corev1.Node) string { return "192.0.2.1" },
		}, slog.New(slog.DiscardHandler))
		v.port, views = port, append(views, v)
		factory.Start(t.Context().Done())
		wg.Go(func() {
			if err := v.Run(t.Context(), func() {}); err != nil {
				t.Error(err)
			}
		})
	}
	reader := informers.NewSharedInformerFactory(clientOf(t, views[0]), 0)
	sliceLister, serviceLister := reader.Discovery().V1().EndpointSlices().Lister(), reader.Core().V1().Services().Lister()
	reader.Start(t.Context().Done())
	want := func(what, ready string, addresses int) {
		t.Helper()
		eventually(t, what, func() bool {
			remote, _ := sliceLister.List(labels.Everything())
			var direct []*discoveryv1.EndpointSlice
			for _, object := range views[0].EndpointSlices().GetStore().List() {
				direct = append(direct, object.(*discoveryv1.EndpointSlice))
			}
			svc, err := serviceLister.Services("default").Get("web")
			return readyEndpoints(remote) == ready && readyEndpoints(direct) == ready && err == nil && len(svc.Status.LoadBalancer.Ingress) == addresses
		})
	}
	sick.Store(true)
	want("the stored state", addrA+" "+addrB, 0)
	if asked.Load() != 0 {
		t.Error("a kubelet was asked while writes work")
	}
	failing.Store(true)
	want("the other node's readiness", addrA, 1)
	failing.Store(false)
	want("the stored state again", addrA+" "+addrB, 0)
	must(t, api.DiscoveryV1().EndpointSlices("default").Delete(t.Context(), "web-1", metav1.DeleteOptions{}))
	want("a deletion", "", 0)

	pod := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 42, 0, 2)}}
	conn, err := pod.Dial("tcp", fmt.Sprint("127.42.1.1:", port))
	must(t, err)
	defer conn.Close()
	if answer, _ := io.ReadAll(conn); len(answer) > 0 {
		t.Errorf("a pod was sent %s", answer)
	}
}

func TestClientListsAndResumes(t *testing.T) {
	v := New(Config{Factory: informers.NewSharedInformerFactory(fake.NewClientset(), 0)}, slog.New(slog.DiscardHandler))
	web, headless, foreign := site().services[0], site().services[0], site().services[0]
	headless.Name, headless.Spec.ClusterIP = "headless", corev1.ClusterIPNone
	foreign.Name, foreign.Labels = "foreign", map[string]string{"proxy": "other"}
	feed.Replace(v.serviceFeed, []*corev1.Service{web, headless, foreign})
	services := clientOf(t, v).CoreV1().Services("")
	options := metav1.ListOptions{LabelSelector: "!proxy", FieldSelector: "spec.clusterIP!=None"}
	list, err := services.List(t.Context(), options)
	if err != nil || len(list.Items) != 1 || list.Items[0].Name != "web" {
		t.Fatalf("%v, %v", list, err)
	}
	options.ResourceVersion = list.ResourceVersion
	w, err := services.Watch(t.Context(), options)
	must(t, err)
	defer w.Stop()
	web = web.DeepCopy()
	web.Labels = foreign.Labels
	feed.Replace(v.serviceFeed, []*corev1.Service{web, headless, foreign})
	if event := <-w.ResultChan(); event.Type != "DELETED" || event.Object.(*corev1.Service).Name != "web" {
		t.Errorf("a Service that leaves the selection gives %v", event)
	}
	if _, err := services.Watch(t.Context(), options); !apierrors.IsResourceExpired(err) {
		t.Errorf("a watch from an old version gives %v", err)
	}
	if _, err := services.List(t.Context(), metav1.ListOptions{FieldSelector: "spec.type=NodePort"}); !apierrors.IsBadRequest(err) {
		t.Errorf("an unknown field gives %v", err)
	}
}
