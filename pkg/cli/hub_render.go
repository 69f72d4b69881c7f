package cli

import (
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/internal/quantity"
	"github.com/atollhq/atoll/internal/remedy"
)

func hubRenderFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{
			Name: "render-memory", Usage: "memory for reading, rendering and checking one commit; each site adds 16Ki",
			Value: fmt.Sprintf("%dGi", render.DefaultMemoryBytes>>30), EnvVars: []string{"ATOLL_HUB_RENDER_MEMORY"},
		},
		&cli.DurationFlag{
			Name: "render-timeout", Usage: "time for reading one file, rendering one variant or checking one object",
			Value: render.DefaultStepTime, EnvVars: []string{"ATOLL_HUB_RENDER_TIMEOUT"},
		},
	}
}

func hubRenderLimits(c *cli.Context) (render.Limits, error) {
	memory, err := quantity.Parse(c.String("render-memory"))
	if err != nil || memory.CmpInt64(128<<20) < 0 || memory.CmpInt64(1<<40) > 0 {
		return render.Limits{}, remedy.Wrap(fmt.Errorf("--render-memory %q is not a size from 128Mi to 1Ti", c.String("render-memory")), "write it like 2Gi")
	}
	timeout := c.Duration("render-timeout")
	if timeout < time.Second || timeout > 10*time.Minute {
		return render.Limits{}, remedy.Wrap(fmt.Errorf("--render-timeout %s is not a time from 1s to 10m", timeout), "write it like 2m")
	}
	return render.Limits{MemoryBytes: memory.Value(), StepTime: timeout}, nil
}
