package hub_test

import (
	"net/http"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// What a site may fetch in a second is told to it when it says hello.
func TestSiteIsToldItsBudget(t *testing.T) {
	declared := site("budget-a", nil, map[string]any{"network": map[string]any{"bytesPerSecond": int64(50_000)}})
	if _, err := shared.objects.Resource(sitesResource).Create(t.Context(), declared, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	var made hubapi.MadeToken
	admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Site: "budget-a"}, &made)
	shop := open(t, enrolShop(t, "", made.Text))
	awaitPhase(t, "budget-a", "Connected")
	var welcome wire.Welcome
	if err := shop.ask(t.Context(), http.MethodPost, wire.PathHello, shop.hello(), &welcome); err != nil || welcome.BytesPerSecond != 50_000 {
		t.Errorf("told: %+v, %v", welcome, err)
	}
}
