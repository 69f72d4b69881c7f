package fleet_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/tests/lab/tier"
)

func TestRegionsRetry(t *testing.T) {
	tier.Soak(t, time.Minute)
	c := openRegions(t, binary(t), 0, "till")
	till := c.push("till", badText, "")
	c.await(till, api.RolloutHalted, "region east")
	c.steer("retry", till)
	eventually(t, time.Minute, "east's canary has tried again", func() error {
		if out := c.parent.atoll("fleet", "rollout", "show", till, "--region", "east"); !strings.Contains(out, "retry: 1 failed again") {
			return fmt.Errorf("the rollout: %s", out)
		}
		return nil
	})
	c.await(till, api.RolloutHalted, "region east")
	c.release("till", "v2")
}
