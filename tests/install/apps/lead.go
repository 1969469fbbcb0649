// Joins the group $GROUP, and exits once it has led.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	coterie "coterie.dev/client/go"
)

func main() {
	ctx := context.Background()
	client, err := coterie.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	member, err := client.Group(os.Getenv("GROUP")).Join(ctx, coterie.JoinOptions{})
	if err != nil {
		log.Fatal(err)
	}
	defer member.Leave(ctx)
	err = member.Lead(ctx, func(_ context.Context, term coterie.Term) error {
		_, err := fmt.Println("leads in term", term)
		return err
	})
	if err != nil {
		log.Fatal(err)
	}
}
