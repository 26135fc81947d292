import java.util.List;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;

/** Counts the words of "lines" into "counts", through a repartition topic and a changelog. */
public class WordCount {
    public static void main(String[] args) {
        Properties config = new Properties();
        config.put("application.id", "wordcount");
        config.put("bootstrap.servers", args[0]);
        config.put("state.dir", args[1]);
        config.put("group.instance.id", "only");
        config.put("commit.interval.ms", "100");
        config.put("default.key.serde", Serdes.StringSerde.class);
        config.put("default.value.serde", Serdes.StringSerde.class);
        for (int i = 2; i < args.length; i++) { // further settings, as NAME=VALUE
            String[] setting = args[i].split("=", 2);
            config.put(setting[0], setting[1]);
        }
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream("lines")
            .flatMapValues(line -> List.of(line.split(" ")))
            .groupBy((key, word) -> word)
            .count()
            .toStream()
            .mapValues((word, count) -> word + "=" + count)
            .to("counts");
        KafkaStreams streams = new KafkaStreams(builder.build(), config);
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }
}
