package dev.coterie;

/** An entry of a map, with the revision of its last change. */
public record MapEntry<V>(String key, V value, long revision) {}
