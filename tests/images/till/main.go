// Command till is the till API of the lab's shop. It opens a connection to the PostgreSQL at the name db for each request.
//
//	POST /sale/N   records sale N; repeating it is harmless
//	POST /charge/N only has sale N paid, as a payment gateway would
//	GET /sales     lists the numbers of all sales
//	GET /healthz   asks the database
//	GET /metrics   counts and times the sales; sale 0 is the trade check's
//
// TILL_VERSION names the release. One that ends in "crash" does not start. One that ends in "wrong" passes its probe and
// refuses every sale, and one that ends in "flaky" refuses every fifth. One that ends in "cold" passes its probe but
// refuses the sales of the first two seconds, and one that begins with "slow" takes half a minute to listen.
//
// With PAYMENT_URL and PAYMENT_KEY, a payment provider has to approve each sale. TILL_COLUMN names the column of the
// sales after a migration. With an argument, the command runs that SQL, prints the result and exits.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

const createTable = "create table if not exists sales(n bigint primary key)"

// query returns the first column of a statement's rows, one per line.
func query(ctx context.Context, sql string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	conn, err := pgconn.Connect(ctx, "host=db user=postgres sslmode=disable connect_timeout=2")
	if err != nil {
		return "", err
	}
	defer func() { _ = conn.Close(ctx) }()
	results, err := conn.Exec(ctx, sql).ReadAll()
	if failure := new(pgconn.PgError); errors.As(err, &failure) && failure.Code == "42P01" { // the database is new
		results, err = conn.Exec(ctx, createTable+";"+sql).ReadAll()
	}
	if err != nil {
		return "", err
	}
	var out strings.Builder
	for _, row := range results[len(results)-1].Rows {
		out.WriteString(string(row[0]) + "\n")
	}
	return out.String(), nil
}

func answer(work func(*http.Request) (string, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		text, err := work(r)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		_, _ = fmt.Fprint(w, text) // the client notices
	}
}

// counted measures sales as an ordinary app does, whose series exist only after their first event.
func counted(sell func(*http.Request) (string, error)) func(*http.Request) (string, error) {
	sales := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "till_sales_total"}, []string{"source", "result"})
	seconds := prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "till_sale_seconds"}, []string{"source"})
	prometheus.MustRegister(sales, seconds)
	return func(r *http.Request) (string, error) {
		source, result, began := "customer", "sold", time.Now()
		if r.PathValue("n") == "0" {
			source = "check"
		}
		text, err := sell(r)
		if err != nil {
			result = "refused"
		}
		sales.WithLabelValues(source, result).Inc()
		seconds.WithLabelValues(source).Observe(time.Since(began).Seconds())
		return text, err
	}
}

func main() {
	if len(os.Args) > 1 {
		rows, err := query(context.Background(), os.Args[1])
		if err != nil {
			log.Fatal(err)
		}
		fmt.Print(rows)
		return
	}
	version, column := os.Getenv("TILL_VERSION"), cmp.Or(os.Getenv("TILL_COLUMN"), "n")
	if strings.HasSuffix(version, "crash") {
		log.Fatal("this version cannot start")
	}
	if strings.HasPrefix(version, "slow") {
		time.Sleep(30 * time.Second)
	}
	firstSale := sync.OnceValue(time.Now)
	mux := http.NewServeMux()
	mux.Handle("POST /sale/{n}", answer(counted(func(r *http.Request) (string, error) {
		n, err := strconv.ParseInt(r.PathValue("n"), 10, 64)
		if err != nil {
			return "", err
		}
		if strings.HasSuffix(version, "cold") && time.Since(firstSale()) < 2*time.Second {
			return "", errors.New("this version is warming up")
		}
		err = charge(r.Context(), version, r.PathValue("n"))
		if err != nil {
			return "", err
		}
		if strings.HasSuffix(version, "flaky") && n%5 == 4 {
			return "", errors.New("this version refuses every fifth sale")
		}
		// The update makes a repeated sale a write too, which is what a trade check has to try.
		const insert = "insert into sales values (%d) on conflict (%[2]s) do update set %[2]s = excluded.%[2]s"
		_, err = query(r.Context(), fmt.Sprintf(insert, n, column))
		return "sold by " + version, err
	})))
	mux.Handle("POST /charge/{n}", answer(func(r *http.Request) (string, error) {
		return "paid", charge(r.Context(), version, r.PathValue("n"))
	}))
	mux.Handle("GET /metrics", promhttp.Handler())
	mux.Handle("GET /sales", answer(func(r *http.Request) (string, error) { return query(r.Context(), "select "+column+" from sales") }))
	mux.Handle("GET /healthz", answer(func(r *http.Request) (string, error) { return query(r.Context(), "select 1") }))

	server := &http.Server{Addr: ":8080", Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	stop, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer cancel()
	// No other host reaches this port, as if a NetworkPolicy had closed it.
	private := &http.Server{Addr: "127.0.0.1:9090", Handler: promhttp.Handler(), ReadHeaderTimeout: 10 * time.Second}
	go func() { log.Fatal(private.ListenAndServe()) }()
	go func() {
		if err := server.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
			log.Fatal(err)
		}
	}()
	<-stop.Done()
	_ = server.Shutdown(context.Background()) // finishes the sales in progress
}
