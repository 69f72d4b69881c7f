package api

const (
	// RetryAll is the key of RolloutSpec.Retries that stands for every site that has rolled the release back.
	RetryAll = "*"
	// MaxRetrySites limits the other keys, so that a Rollout stays well below the size limit of an object.
	MaxRetrySites = 5000
)
