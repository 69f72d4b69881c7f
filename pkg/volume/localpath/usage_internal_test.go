package localpath

import (
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/atollhq/atoll/internal/contract/volume/api/claimstatus"
)

func TestAClaimReportsItsDisk(t *testing.T) {
	claim := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "data"}}
	client := fake.NewClientset(claim)
	v := &Volumes{cfg: Config{Client: client, NodeName: "n1"}}
	for _, step := range []struct {
		stat unix.Statfs_t
		want string
	}{
		{unix.Statfs_t{Bavail: 500}, ""},
		{unix.Statfs_t{Bavail: 30}, "NearlyFull nearly full: its disk on node n1 has little space"},
		{unix.Statfs_t{}, "Full full: its disk on node n1 has no space"},
		{unix.Statfs_t{Bavail: 500, Files: 100}, "Full full: its disk on node n1 has no inodes"},
		{unix.Statfs_t{Bavail: 500, Flags: unix.ST_RDONLY}, "ReadOnly read-only"},
		{unix.Statfs_t{Bavail: 500, Files: 100, Ffree: 50}, ""},
	} {
		step.stat.Bsize, step.stat.Blocks, step.stat.Bfree = 4096, 1000, step.stat.Bavail
		err := v.reportDisk(t.Context(), claim, &step.stat)
		if err == nil {
			claim, err = client.CoreV1().PersistentVolumeClaims("shop").Get(t.Context(), "data", metav1.GetOptions{})
		}
		if err != nil {
			t.Fatal(err)
		}
		c := claimstatus.Condition(claim, claimstatus.DiskProblem)
		if !strings.HasPrefix(c.Reason+" "+c.Message, step.want) || (step.want == "" && len(claim.Status.Conditions) > 0) {
			t.Errorf("the conditions are %v, want %q", claim.Status.Conditions, step.want)
		}
	}
}
