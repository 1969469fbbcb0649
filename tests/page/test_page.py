"""The status page, as a person sees it."""

import os
import signal
from collections.abc import Callable
from urllib.parse import quote

import pytest
from playwright.sync_api import Error, Page, expect

from conftest import Sidecar


def cells(page, section, name):
    return page.locator(f"#{section} tr", has_text=name).locator("td")


def test_the_page_follows_a_cluster_through_a_failover_and_the_loss_of_its_quorum(start, page, picture):
    first, second, third = start(3)
    page.goto(first.url)
    health = page.locator("#health h2")
    expect(page.locator("#groups")).to_contain_text("None.")
    a, b = first.join("workers", name="a"), second.join("workers", name="b")
    expect(cells(page, "groups", "workers")).to_have_text(
        ["workers", f"{a} on member-1 name=a", "1", "2", f"{b} on member-2 name=b"]
    )

    first.call("DELETE", f"groups/workers/members/{a}")
    c = third.join("workers", name="c")
    first.call("POST", "groups/workers/queues/mail/tasks", payload="aGk=")
    token = first.call("POST", "locks/nightly/acquire", ttl_ms=300_000)["token"]
    expect(cells(page, "groups", "workers")).to_have_text(
        ["workers", f"{b} on member-2 name=b", "2", "2", f"{c} on member-3 name=c"]
    )
    expect(cells(page, "queues", "mail")).to_have_text(["workers/mail", "1", "0", "0", "0", "0", "0", "0"])
    expect(cells(page, "locks", "nightly")).to_have_text(["nightly", "member-1", token, "0"])
    expect(cells(page, "partitions", "data/1")).to_contain_text(["serving", "member-", "3 of 3 up"])
    expect(health).to_have_text("Healthy")
    picture("healthy")

    third.kill()
    expect(health).to_have_text("Degraded")
    os.kill(second.pid, signal.SIGSTOP)
    try:
        expect(page.get_by_role("status")).to_contain_text("Members down: member-2, member-3.")
        expect(page).to_have_title("Quorum lost · Coterie")
        expect(cells(page, "partitions", "data/1")).to_contain_text(["no quorum", "\N{EN DASH}", "1 of 3 up"])
        expect(page.get_by_text("Not updated since")).to_have_count(3)
        page.emulate_media(color_scheme="dark")
        picture("quorum-lost")
    finally:
        os.kill(second.pid, signal.SIGCONT)
    expect(health).to_have_text("Degraded")
    expect(page.get_by_text("Not updated since")).to_have_count(0)

    first.kill()
    second.kill()
    expect(health).to_have_text("No connection")
    expect(page.get_by_text("Not updated since")).to_have_count(5)


def test_names_stay_text_and_the_policy_allows_no_other_markup_or_script(start, page, picture):
    [sidecar] = start(1)
    name = '<img alt="a+b"> &amp; 名'
    sidecar.join(quote(name), note="<b>bold</b>")
    sidecar.join("x" * 250, note="y" * 10_000)
    page.set_viewport_size({"width": 390, "height": 700})
    page.goto(sidecar.url)
    expect(cells(page, "groups", name)).to_contain_text([name, "note=<b>bold</b>"])
    assert page.locator("img, b").count() == 0
    assert page.evaluate("document.documentElement.scrollWidth") == 390
    picture("narrow")
    page.get_by_label("Names that begin with").fill(name)
    expect(page.locator("#groups td:first-child")).to_have_text([name])
    with pytest.raises(Error, match="TrustedHTML"):
        page.evaluate("document.body.innerHTML = '<b>bold</b>'")
    with pytest.raises(Error, match=r"TrustedScript|Content Security Policy"):
        page.add_script_tag(content="document.title = 'ran'")


def test_a_large_cluster_is_read_and_shown_in_part(start, page):
    sidecar, _ = start(2)
    for index in range(60):
        sidecar.call("PUT", f"groups/group-{index:02}")
    for _ in range(20):
        sidecar.join("group-59")
    with page.expect_response("**/v1/groups?*") as listing:
        page.goto(sidecar.url)
    assert len(listing.value.json()["groups"]) == 50
    expect(page.locator("#groups")).to_contain_text("The first 50.")
    expect(page.locator("#members").get_by_text("voter")).to_have_count(1)
    page.get_by_label("Partition group").select_option("data")
    page.get_by_label("Names that begin with").fill(" group-59 ")
    expect(page.locator("#groups tbody tr")).to_contain_text(["and 11 more"])
    expect(page.locator("#groups .tag")).to_have_count(9)


def test_a_sidecar_with_a_token_shows_nothing_without_it(start, page, picture):
    [sidecar] = start(1, COTERIE_TOKEN="open-sesame")
    assert page.goto(sidecar.url).status == 403
    expect(page.locator("#health h2")).to_have_text("API token required")
    picture("token")
    for token, title in [("wrong €", "Wrong API token"), (" open-sesame ", "Healthy")]:
        assert "member-1" not in page.content()
        page.get_by_label("API token").fill(token)
        page.keyboard.press("Enter")
        expect(page.locator("#health h2")).to_have_text(title)
    expect(page.locator("#locks")).to_contain_text("None.")
    page.reload()
    expect(page.locator("#health h2")).to_have_text("API token required")


def test_the_page_is_served_on_any_forwarded_port_but_not_to_another_site(start, page):
    [sidecar] = start(1)
    cases = [({"host": "localhost:1"}, 200), ({"host": "other.test"}, 403), ({"sec-fetch-site": "cross-site"}, 403)]
    for headers, status in cases:
        response = page.request.get(sidecar.url, headers=headers | {"accept": "text/html"})
        assert (response.status, "<title>" in response.text()) == (status, status == 200)
    assert page.request.post(sidecar.url).json()["code"] == "not_found"


def test_owners_of_shards_and_blocked_tasks_are_shown(
    start: Callable[[int], list[Sidecar]], page: Page, picture: Callable[[str], bytes]
) -> None:
    [sidecar] = start(1)
    name = "tenants #1?"
    group = f"groups/{quote(name)}"
    for index in range(7):
        sidecar.call("PUT", f"groups/plain-{index}")
    sidecar.call("PUT", group, config={"release_timeout_ms": 300_000})
    a, b = sidecar.join(quote(name)), sidecar.join(quote(name))
    for member, most in [(a, 3), (b, 4), (b, 2)]:
        sidecar.call("PUT", f"{group}/members/{member}/shards", shards=8, max_shards=most)
    for _ in range(3):
        sidecar.call("POST", f"{group}/queues/mail/tasks?sequence=ann&detached=true")

    page.goto(sidecar.url)
    expect(page.locator("#shards td")).to_have_text(
        [name, "8", "1", "2", "0", f"{b} on member-1 owns 4{a} on member-1 owns 3"]
    )
    expect(page.get_by_title("0\N{EN DASH}2")).to_have_text(f"{a} on member-1 owns 3")
    expect(cells(page, "queues", "mail")).to_have_text([f"{name}/mail", "1", "0", "0", "2", "0", "0", "0"])
    expect(page.locator("#shards")).to_be_visible()
    picture("shards")

    sidecar.call("DELETE", f"{group}/members/{b}")
    expect(page.locator("#shards td")).to_have_text([name, "8", "5", "0", "0", f"{a} on member-1 owns 3"])
    page.get_by_label("Names that begin with").fill("plain")
    expect(page.locator("#shards")).to_be_hidden()


def test_quotas_show_only_where_there_are_some(start: Callable[[int], list[Sidecar]], page: Page) -> None:
    [sidecar] = start(1)
    page.goto(sidecar.url)
    expect(page.locator("#partitions")).to_be_visible()
    expect(page.locator("#quotas")).to_be_hidden()

    # `coterie up` sets no quota.
    status = page.evaluate("get('status')")
    status["quotas"] = [
        {"partition_group": "shop", "resource": "memory", "used": str(3 << 19), "limit": str(2 << 20)},
        {"partition_group": "mail", "resource": "client_sidecars", "used": "10", "limit": "9"},
    ]
    page.route("**/v1/status", lambda route: route.fulfill(json=status))
    expect(page.locator("#quotas td")).to_have_text(
        ["mail", "client sidecars", "reached", "10", "9", "shop", "memory", "75%", "1.5 MiB", "2.0 MiB"]
    )
    expect(page.locator("#quotas")).to_be_visible()
