package support_test

import (
	"net/http"
	"testing"

	"github.com/atollhq/atoll/pkg/node/internal/support"
	"github.com/atollhq/atoll/pkg/status"
)

func TestRoute(t *testing.T) {
	s, lan, pods := support.New(support.Config{}), new(http.Client), new(http.Client)
	servers := []status.Server{{Name: "server", Box: "fingerprint"}}
	s.UseLAN(lan)
	if _, _, err := s.Route(servers, "agent", "/p"); err == nil {
		t.Error("an agent has a route before the pod network is up")
	}
	s.UsePodNetwork(pods)
	if client, to, err := s.Route(servers, "server", "/p"); client != lan || to != "https://fingerprint/p" {
		t.Errorf("server: %s, over the LAN: %v, %v", to, s.OverLAN(client), err)
	}
	if client, to, err := s.Route(servers, "agent", "/p"); client != pods || to != "https://agent/p" {
		t.Errorf("agent: %s, over the LAN: %v, %v", to, s.OverLAN(client), err)
	}
}
