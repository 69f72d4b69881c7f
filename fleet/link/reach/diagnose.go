package reach

import (
	"fmt"
	"net/http"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/internal/contract/diagnose"
)

// serveDiagnosis guards the support archive. The request never reaches the API server, so RBAC does not decide and the
// site's audit log does not record it; this function does both.
func serveDiagnosis(w http.ResponseWriter, r *http.Request, cfg SiteConfig, who person) {
	switch {
	case r.Method != http.MethodPost: // the hub does not audit every GET
		refuse(w, diagnose.HubPath, http.StatusMethodNotAllowed, metav1.StatusReasonMethodNotAllowed, "a diagnosis is requested with POST")
	case who.role == access.None:
		refuse(w, diagnose.HubPath, http.StatusForbidden, metav1.StatusReasonForbidden, "a diagnosis describes the whole site: ask the platform team")
	case cfg.Most < access.Operator:
		refuse(w, diagnose.HubPath, http.StatusForbidden, metav1.StatusReasonForbidden,
			fmt.Sprintf("a diagnosis needs the role operator, and this site's hub-reach is %s", cfg.Most))
	case who.role < access.Operator: // the archive has the hosts' logs and settings, which a viewer cannot read
		refuse(w, diagnose.HubPath, http.StatusForbidden, metav1.StatusReasonForbidden,
			fmt.Sprintf("a diagnosis needs the role operator, and %s is a %s at this site", who.name, who.role))
	default:
		cfg.Log.Info("diagnosis requested through the hub", "user", who.name, "session", r.Header.Get(wire.HeaderReachSession))
		cfg.Diagnose.ServeHTTP(w, r)
	}
}
