package hubclient

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/atollhq/atoll/fleet/api/hubapi"
)

// maxVariablesBytes keeps a request below the hub's limit of 1 MiB, whatever its last item is.
const maxVariablesBytes = 768 << 10

// EncryptVariables returns one answer for each item, in as many requests as that takes.
func (c *Client) EncryptVariables(ctx context.Context, request hubapi.SecretVariables) (answers []hubapi.EncryptedVariable, err error) {
	for rest := request.Items; len(rest) > 0; {
		n := 0
		for size := 0; n < len(rest) && size < maxVariablesBytes; n++ {
			text, err := json.Marshal(rest[n])
			if err != nil {
				return nil, err
			}
			size += len(text)
		}
		request.Items, rest = rest[:n], rest[n:]
		part, err := call[hubapi.EncryptedVariables](ctx, c, http.MethodPost, hubapi.SecretVariablesPath, request)
		if err != nil {
			return nil, err
		}
		if len(part.Items) != n {
			return nil, errors.New("the hub's answer lacks some values")
		}
		answers = append(answers, part.Items...)
	}
	return answers, nil
}
