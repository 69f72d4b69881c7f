package localpath_test

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	ktesting "k8s.io/client-go/testing"

	"github.com/atollhq/atoll/pkg/volume/localpath"
)

// boundTo is a claim with its volume on a node.
func boundTo(node, folder string) (*corev1.PersistentVolumeClaim, *corev1.PersistentVolume) {
	c := claim("data", func(c *corev1.PersistentVolumeClaim) {
		c.Spec.VolumeName = "pvc-uid-data"
		c.Annotations["pv.kubernetes.io/bind-completed"] = "yes"
		c.Annotations["owner"] = "till"
		c.Labels = map[string]string{"app": "till"}
	})
	return c, &corev1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{Name: "pvc-uid-data", Annotations: map[string]string{"atoll.dev/node": node}},
		Spec: corev1.PersistentVolumeSpec{
			PersistentVolumeReclaimPolicy: corev1.PersistentVolumeReclaimDelete,
			ClaimRef:                      &corev1.ObjectReference{Kind: "PersistentVolumeClaim", APIVersion: "v1", Namespace: "shop", Name: "data", UID: c.UID},
			PersistentVolumeSource:        corev1.PersistentVolumeSource{Local: &corev1.LocalVolumeSource{Path: filepath.Join(folder, "pvc-uid-data_shop_data")}},
		},
		Status: corev1.PersistentVolumeStatus{Phase: corev1.VolumeBound},
	}
}

// A box that is replaced by one of another name takes its volumes along: whoever looks at any other box is told, and what to do.
func TestVolumesOfANodeThatIsGone(t *testing.T) {
	folder := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		c, pv := boundTo("n2", folder)
		s := newSite(t, folder, node("n1", "n1"), node("n2", "n2"), class(), c, pv)
		defer func() { s.stop() }()
		synctest.Wait()
		if got := s.part.Problems(); len(got) != 0 {
			t.Errorf("while the node is there: %v", got)
		}
		if err := s.client.CoreV1().Nodes().Delete(t.Context(), "n2", metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(61 * time.Second)
		synctest.Wait()
		got := s.part.Problems()
		if len(got) != 1 || !strings.Contains(got[0].Error(), "volume pvc-uid-data (claim shop/data) was on node n2, which is gone") {
			t.Errorf("problems: %v", got)
		}
	})
}

// A reset makes the claim anew, whichever of its steps is interrupted, and never gives a folder away to be deleted.
func TestReset(t *testing.T) {
	for _, broken := range []string{"", "patch persistentvolumes", "delete persistentvolumeclaims", "delete pods", "create persistentvolumeclaims", "delete persistentvolumes"} {
		t.Run("interrupted at "+broken, func(t *testing.T) {
			c, pv := boundTo("n2", "/var/lib/atoll/storage")
			holds := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "till-0", Namespace: "shop"}, Spec: corev1.PodSpec{NodeName: "n2", Volumes: []corev1.Volume{
				{VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"}}},
			}}}
			client := fake.NewClientset(node("n1", "n1"), c, pv, holds)
			fails := broken != ""
			client.PrependReactor("*", "*", func(a ktesting.Action) (bool, runtime.Object, error) {
				if fails && a.GetVerb()+" "+a.GetResource().Resource == broken {
					fails = false
					return true, nil, errors.New("the power failed")
				}
				if a.Matches("delete", "persistentvolumes") {
					kept, err := client.Tracker().Get(a.GetResource(), "", "pvc-uid-data")
					if err != nil || kept.(*corev1.PersistentVolume).Spec.PersistentVolumeReclaimPolicy != corev1.PersistentVolumeReclaimRetain {
						t.Errorf("the box would delete the folder when it comes back: %v %v", kept, err)
					}
				}
				return false, nil, nil
			})
			for try := 0; ; try++ {
				lost, err := localpath.Lost(t.Context(), client)
				if err != nil || len(lost) != 1 || try == 2 {
					t.Fatalf("try %d: lost %v, %v", try, lost, err)
				}
				if err = localpath.Reset(t.Context(), client, lost[0]); err == nil {
					break
				}
			}
			if lost, err := localpath.Lost(t.Context(), client); err != nil || len(lost) != 0 {
				t.Errorf("afterwards lost: %v, %v", lost, err)
			}
			got, err := client.CoreV1().PersistentVolumeClaims("shop").Get(t.Context(), "data", metav1.GetOptions{})
			if err != nil {
				t.Fatal(err)
			}
			if got.UID == c.UID || got.Spec.VolumeName != "" || len(got.Annotations) != 1 || got.Annotations["owner"] != "till" || got.Labels["app"] != "till" {
				t.Errorf("the new claim is %+v", got)
			}
			if _, err := client.CoreV1().Pods("shop").Get(t.Context(), "till-0", metav1.GetOptions{}); !apierrors.IsNotFound(err) {
				t.Errorf("the pod that held the claim: %v", err)
			}
		})
	}
}

func TestResetByName(t *testing.T) {
	c, pv := boundTo("n1", t.TempDir())
	client := fake.NewClientset(node("n1", "n1"), c, pv)
	if got, err := localpath.VolumeOfClaim(t.Context(), client, "shop/data"); err != nil || got.Name != pv.Name {
		t.Errorf("%s, %v", got.Name, err)
	}
	if _, err := localpath.VolumeOfClaim(t.Context(), client, "shop/none"); err == nil {
		t.Error("a claim that does not exist has a volume")
	}
	if lost, err := localpath.Lost(t.Context(), client); err != nil || len(lost) != 0 {
		t.Errorf("lost: %v, %v", lost, err)
	}
}
