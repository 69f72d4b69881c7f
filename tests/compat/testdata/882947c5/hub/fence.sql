CREATE OR REPLACE FUNCTION public.atoll_fence_v1()
 RETURNS trigger
 LANGUAGE plpgsql
AS $function$
		BEGIN
			IF (CASE WHEN current_setting('application_name') ~ '^atoll-hub:[0-9]{1,18}:'
		THEN pg_try_advisory_xact_lock_shared(split_part(current_setting('application_name'), ':', 2)::bigint) ELSE false END) THEN
				PERFORM pg_sleep(0.2); -- kine reports a refusal as a conflict, which the API server retries at once
				RAISE EXCEPTION 'this hub replica has lost its lease, and may not write' USING ERRCODE = 'ATL01';
			END IF;
			RETURN NULL;
		END $function$
;
CREATE TRIGGER atoll_fence_v1 BEFORE INSERT OR DELETE OR UPDATE ON public.things FOR EACH STATEMENT EXECUTE FUNCTION atoll_fence_v1();
