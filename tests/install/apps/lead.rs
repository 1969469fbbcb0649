//! Joins the group `$GROUP`, and exits once it has led.

use coterie_client::{Client, JoinOptions};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let member = Client::from_env()?.group(std::env::var("GROUP")?).join(JoinOptions::default()).await?;
    member.lead(|term| async move { println!("leads in term {term}") }).await?;
    Ok(())
}
