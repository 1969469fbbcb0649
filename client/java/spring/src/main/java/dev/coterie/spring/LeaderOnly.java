package dev.coterie.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Runs a bean's method only in the replica that leads, and skips it in the others. The method is interrupted when the
 * term ends, and the term is released only after the method has returned. Each call has its own
 * {@link dev.coterie.Cancellation}. If the interrupted method throws, its transaction is rolled back.
 *
 * <p>It works through a proxy, as {@code Transactional} does, so a call from the same bean is not checked. The method
 * must return {@code void}, and must not be private, static or final.
 */
@Documented
@Retention(RetentionPolicy.RUNTIME)
@Target({ElementType.METHOD, ElementType.ANNOTATION_TYPE})
public @interface LeaderOnly {}
