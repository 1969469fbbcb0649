// The table of values in Go's types. test_values.py has the protocol.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"reflect"
	"strings"
	"time"

	coterie "coterie.dev/client/go"
)

type state string

type item struct {
	Name  string `json:"name"`
	Sizes []int  `json:"sizes"`
	Sold  bool   `json:"sold"`
}

type file struct {
	Data []byte `json:"data"`
}

type payment struct {
	At    time.Time `json:"at"`
	State state     `json:"state"`
}

type order struct {
	Payments []payment `json:"payments"`
}

var instant = time.Date(2026, 5, 1, 10, 0, 0, 123_000_000, time.UTC)

var rows = map[string]any{
	"text":             "grün <😀>",
	"nothing":          (*string)(nil),
	"integer":          int64(9_007_199_254_740_993),
	"float":            0.09090909090909091,
	"decimal":          json.Number("19.99"),
	"instant":          instant,
	"time with offset": time.Date(2026, 5, 1, 12, 0, 0, 0, time.FixedZone("", 2*60*60)),
	"day":              "2026-05-01",
	"time of day":      "10:30:00",
	"duration":         "-PT1H30M",
	"UUID":             "01234567-89ab-4def-8123-456789abcdef",
	"enum":             state("PAID"),
	"set":              []string{"a"},
	"map":              map[int]string{7: "a"},
	"bytes":            file{[]byte{0, 255}},
	"record":           item{"desk", []int{1, 2}, true},
	"nested":           order{[]payment{{instant, "PAID"}}},
}

func put(values *coterie.Map, key string, value any) error {
	data, err := coterie.JSONCodec{}.Marshal(value)
	if err == nil {
		_, err = values.Put(context.Background(), key, data)
	}
	return err
}

func check(values *coterie.Map, key string, value any) error {
	entry, err := values.Get(context.Background(), key)
	if err != nil {
		return err
	}
	target := reflect.New(reflect.TypeOf(value))
	if err := (coterie.JSONCodec{}).Unmarshal(entry.Value, target.Interface()); err != nil {
		return err
	}

	read := target.Elem().Interface()
	if moment, isTime := value.(time.Time); isTime && moment.Equal(read.(time.Time)) || reflect.DeepEqual(read, value) {
		return nil
	}
	return fmt.Errorf("read %v", read)
}

func main() {
	client, err := coterie.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words, action := strings.Split(lines.Text(), ","), check
		if words[0] == "put" {
			action = put
		}
		if err := action(client.Map("values"), words[2], rows[words[1]]); err != nil {
			fmt.Printf("%q\n", err)
		} else {
			fmt.Println("ok")
		}
	}
}
