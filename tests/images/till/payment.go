package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"
)

// charge has the payment provider, if there is one, approve a sale.
func charge(ctx context.Context, version, sale string) error {
	if strings.HasSuffix(version, "wrong") {
		return errors.New("this version refuses all sales")
	}
	provider := os.Getenv("PAYMENT_URL")
	if provider == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, provider+"/charge/"+sale, nil)
	if err != nil {
		return err
	}
	request.Header.Set("Payment-Key", os.Getenv("PAYMENT_KEY"))
	request.Close = true // an open connection would outlast a NetworkPolicy, or lead to a dead node
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("the payment provider answers %s", response.Status)
	}
	return nil
}
