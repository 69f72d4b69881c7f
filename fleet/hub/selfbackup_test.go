package hub_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub"
	"github.com/atollhq/atoll/internal/checktest"
)

var backupKey = checktest.Must(age.GenerateX25519Identity())

// scheduleIn gives the shared hub one backup, at its start.
func scheduleIn(parent string) *hub.BackupSchedule {
	dir := filepath.Join(parent, "saved")
	_ = os.Mkdir(dir, 0o700) // the hub reports a missing directory
	return &hub.BackupSchedule{Location: hub.BackupLocation{Address: dir}, Recipients: []string{backupKey.Recipient().String()}, Interval: 24 * time.Hour, Keep: 1}
}

func TestTheHubBacksItselfUp(t *testing.T) {
	eventually(t, "a scheduled backup", func() string {
		var st hubapi.Status
		if admin(t, http.MethodGet, "/v1/status", nil, &st); st.Backup.SiteBackups.IsZero() {
			return fmt.Sprintf("%+v", st.Backup)
		}
		return ""
	})
	_, metrics := call(t, shared.http, "", http.MethodGet, "/metrics", nil)
	for _, want := range []string{"atoll_hub_backup_scheduled 1", "atoll_hub_backup_failing 0", `atoll_hub_backup_timestamp_seconds{part="site-backups"} 1.`} {
		if !strings.Contains(metrics, want) {
			t.Errorf("the metrics lack %s", want)
		}
	}
	to := filepath.Join(t.TempDir(), "hub")
	_, _, err := hub.RestoreScheduled(t.Context(), hub.RestoreRequest{
		From: hub.BackupLocation{Address: filepath.Join(filepath.Dir(shared.dir), "saved")}, Identities: []age.Identity{backupKey}, DataDir: to, Progress: io.Discard,
	})
	checktest.NoError(t, err)
	_, err = os.Stat(filepath.Join(to, "signing", "signing.key"))
	checktest.NoError(t, err)
}

func TestACheckOnRequest(t *testing.T) {
	_, err := shared.objects.Resource(sitesResource).Create(t.Context(), site("checked-a", nil, nil), metav1.CreateOptions{})
	checktest.NoError(t, err)
	var check hubapi.BackupCheck
	if admin(t, http.MethodPost, "/v1/site-backups/checked-a/check", nil, &check); check.State != hubapi.BackupNone || check.Site != "checked-a" {
		t.Errorf("%+v", check)
	}
	if status, body := call(t, shared.http, "", http.MethodPost, "/v1/site-backups/checked-b/check", nil); status != http.StatusNotFound {
		t.Errorf("an unknown site: %d %s", status, body)
	}
}
