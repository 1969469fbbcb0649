STEPS: list[tuple[str, str, str]] = []
