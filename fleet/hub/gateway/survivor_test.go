package gateway

import (
	"fmt"
	"testing"
)

func TestRecoveryRoutes(t *testing.T) {
	rows := []rescueRow{{"shop", "n2", "a"}, {"other", "n1", "a"}, {"shop", "n3", "a"}, {"shop", "n3", "b"}}
	for node, want := range map[string]string{
		"":   "[n2 n3] [{shop_n2 a} {shop_n3 a} {shop_n3 b}]",
		"n2": "[n2 n3] [{shop_n2 a}]",
		"n1": "[n2 n3] []",
	} {
		if got := fmt.Sprint(recoveryRoutes("shop", node, rows)); got != want {
			t.Errorf("for %q: %s", node, got)
		}
	}
}
